import { expect, it } from 'vitest'
import { type Draw, damaged, forEachCase } from '../../../../../test/support/generated-cases.ts'
import type { Reply } from '../base/transport.ts'
import { addressName, choosePrimary, parseDetails, type SentinelReport } from './reports.ts'

const HOSTS = ['192.0.2.1', '192.0.2.2', '2001:db8::1', 'redis.example']

/** A SENTINEL MASTER reply with its fields in any order. A value can equal a field's name. */
function generateDetails(draw: Draw): { report: SentinelReport; reply: Reply } {
  const [host, epoch, runId] = [draw.pick(HOSTS), draw.below(3), draw.pick(['', 'one', 'two'])]
  const fields = {
    name: draw.pick(['main', 'ip', 'runid', 'config-epoch']),
    ip: host,
    port: '6379',
    runid: runId,
    'config-epoch': String(epoch),
  }
  const report = { primary: `${host}:6379`, epoch, runId: runId || undefined }
  return { report, reply: draw.shuffled(Object.entries(fields)).flat() }
}

it('reads the epoch and run ID from fields in any order', () => {
  forEachCase(import.meta.url, 500, (draw) => {
    const { report, reply } = generateDetails(draw)
    expect(parseDetails(report.primary, reply)).toEqual(report)
  })
})

it('chooses one primary of the latest epoch in any order, even if a reply is damaged', () => {
  forEachCase(import.meta.url, 2000, (draw) => {
    const reports = Array.from({ length: 1 + draw.below(5) }, () => {
      const { report, reply } = generateDetails(draw)
      return parseDetails(report.primary, draw.chance(0.3) ? damaged(draw, reply) : reply)
    })
    for (const { epoch = 0, runId } of reports) {
      expect(Number.isSafeInteger(epoch) && epoch >= 0).toBe(true)
      expect(['null', 'undefined']).not.toContain(runId)
    }
    const failed = draw.pick([undefined, ...reports.map(({ primary }) => primary)])
    const choice = choosePrimary(reports, failed)
    if (choice === undefined) throw new Error(`No primary in ${JSON.stringify(reports)}`)
    const { primary, aliases, others, outdated } = choice
    expect(choosePrimary(draw.shuffled(reports), failed)?.primary).toBe(primary)

    const latest = Math.max(...reports.map(({ epoch = -1 }) => epoch))
    const current = reports.filter(({ epoch = -1 }) => epoch === latest).map((one) => one.primary)
    expect(current).toContain(primary)
    if (primary === failed) expect(new Set(current).size).toBe(1)
    expect(aliases).toContain(primary)
    const addresses = new Set(reports.map((report) => report.primary))
    expect([...aliases, ...others].sort()).toEqual([...addresses].sort())
    expect([...outdated].filter((address) => !others.has(address))).toEqual([])
  })
})

it('takes only a host with a port from a damaged address', () => {
  forEachCase(import.meta.url, 500, (draw) => {
    const host = draw.pick(HOSTS)
    expect(addressName(host, '6379')).toBe(`${host}:6379`)
    const reply = damaged(draw, [host, '6379'])
    const [first, second] = Array.isArray(reply) ? (reply as readonly Reply[]) : []
    const name = addressName(first, second)
    if (name !== undefined) expect(name).toMatch(/^(?!null|undefined).+:\d{1,5}$/)
  })
})
