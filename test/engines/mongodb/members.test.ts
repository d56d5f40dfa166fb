// @module-tag mongodb
import type { Document } from 'mongodb'
import { describe, expect, it } from 'vitest'
import { until } from '../../support/until.ts'
import { findings, newClient, openEngine, sharedServer } from './support.ts'

const HIDDEN = { hidden: true, priority: 0 }
const DELAYED = { ...HIDDEN, secondaryDelaySecs: 3600 }

describe('the diagnosis of a replica set', () => {
  const server = sharedServer({ members: 3 })

  /** Gives the secondaries these settings, and removes those without any. */
  async function configure(...settings: Document[]): Promise<void> {
    const primary = await server.running.primary()
    const { config } = await primary.command({ replSetGetConfig: 1 })
    const all = server.running.members.map(({ host }, _id) => ({ _id, host }))
    const members = [
      ...all.filter(({ host }) => host === primary.host),
      ...all
        .filter(({ host }) => host !== primary.host)
        .flatMap((member, index) => (settings[index] ? [{ ...member, ...settings[index] }] : [])),
    ]
    const replSetReconfig = { ...config, members, version: config.version + 1 }
    await until(() => primary.command({ replSetReconfig }), { what: 'the new configuration' })
  }

  // A reconfiguration may change only one vote, so the order matters.
  it.each<[string, Document[], string[]]>([
    ['three members', [{}, {}], []],
    ['a hidden voter', [{}, HIDDEN], []],
    ['two voters and a hidden member', [{}, { ...HIDDEN, votes: 0 }], ['too-few-replicas']],
    ['one voter and hidden members', Array(2).fill({ ...HIDDEN, votes: 0 }), []],
    ['two members', [{}], ['too-few-replicas']],
    ['a hidden, delayed voter', [{}, DELAYED], ['too-few-replicas']],
  ])('with %s', { timeout: 60_000 }, async (_, settings, codes) => {
    await configure(...settings)
    const url = server.newUrl()
    const found = await findings(await openEngine(url))
    expect(Object.keys(found)).toEqual(codes)
    for (const code of codes)
      expect(found[code]).toMatch(`warning: Use holdfast doctor --accept ${code}`)

    // The Stable API refuses replSetGetConfig, as the server does for a user without the privilege.
    const restricted = newClient(url, { serverApi: { version: '1', strict: true } })
    expect(Object.keys(await findings(await openEngine(restricted)))).toEqual(['not-checked'])
  })
})
