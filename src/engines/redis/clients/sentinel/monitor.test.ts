import { describe, expect, it } from 'vitest'
import { SimulatedClock } from '../../../../testing/time/simulated-clock.ts'
import type { Command, ConnectionListener } from '../protocol/connection.ts'
import { ErrorReply } from '../protocol/reply-reader.ts'
import { SentinelMonitor } from './monitor.ts'

const OLD = '10.0.0.1:6379'
const NEW = '10.0.0.2:6379'
const SWITCH = 'main 10.0.0.1 6379 10.0.0.2 6379'

/** What a Sentinel reports about the primary. */
interface Answer {
  primary: string | null
  epoch?: number
  runId?: string
  /** The delay before it replies. */
  afterMs?: number
}

async function settle(): Promise<void> {
  for (let turn = 0; turn < 9; turn += 1) await new Promise((resolve) => setImmediate(resolve))
}

/** Fake Sentinels whose replies and messages the test controls. */
function setUp(sentinels: readonly string[] = ['a', 'b']) {
  const clock = new SimulatedClock()
  const watchers = new Map<string, ConnectionListener>()
  const answers = new Map<string, Answer>(sentinels.map((each) => [each, { primary: OLD }]))
  const permissions = { details: true }
  const asked: string[] = []
  const dialled: string[] = []
  let open = 0
  const reply = (sentinel: string, command: Command): void => {
    const { name, args } = command
    const { primary, epoch = 0, runId = '' } = answers.get(sentinel) ?? { primary: null }
    const [ip = '', port = ''] = primary?.split(':') ?? []
    if (name === 'ping') return command.onReply('PONG')
    asked.push(`${sentinel} ${args[0]}`)
    if (args[0] !== 'master') return command.onReply(primary === null ? null : [ip, port])
    if (!permissions.details)
      return command.onError(new ErrorReply('NOPERM no permissions to run it'))
    const details = { name: 'main', ip, port, runid: runId, 'config-epoch': String(epoch) }
    command.onReply(Object.entries(details).flat())
  }
  const monitor = new SentinelMonitor(
    { clock, connectTimeoutMs: 1000 },
    {
      name: 'main',
      sentinels,
      dial: (sentinel) => (watcher) => {
        dialled.push(sentinel)
        open += 1
        let isOpen = true
        const waiting = new Set<Command>()
        return {
          open: async () => {},
          send(command) {
            const { afterMs } = answers.get(sentinel) ?? {}
            if (!afterMs) return reply(sentinel, command)
            waiting.add(command)
            clock.setTimer(() => waiting.delete(command) && reply(sentinel, command), afterMs)
          },
          subscribe: async () => void watchers.set(sentinel, watcher),
          unsubscribe: async () => undefined,
          destroy() {
            open -= isOpen ? 1 : 0
            isOpen = false
            for (const command of waiting) command.onError(new Error('the connection was closed'))
            waiting.clear()
          },
        }
      },
    },
  )
  const lost: string[] = []
  const watcher: ConnectionListener = {
    onLost: (error) => lost.push(String(error)),
    onMessage() {},
  }
  return {
    clock,
    monitor,
    answers,
    permissions,
    asked,
    dialled,
    lost,
    primary: async () => {
      let name = ''
      const target = await monitor.resolver((found) => {
        name = found
        return { socket: {}, tls: false }
      })(watcher)
      return { name, left: () => target.dispose?.() }
    },
    announce: (sentinel: string, text: string) =>
      watchers.get(sentinel)?.onMessage('+switch-master', text),
    /** Drops the connection to the Sentinel, so that the monitor resubscribes. */
    resubscribe: async (sentinel: string) => {
      watchers.get(sentinel)?.onLost(new Error('the connection was closed'))
      await clock.advance(1000)
      await settle()
    },
    get open() {
      return open
    },
  }
}

describe('SentinelMonitor', () => {
  it('closes only the connections to the old primary on +switch-master', async () => {
    const { primary, lost, announce, answers } = setUp()
    expect((await primary()).name).toBe(OLD)
    ;(await primary()).left()
    await settle()
    announce('b', 'other 10.0.0.1 6379 10.0.0.2 6379')
    expect(lost).toEqual([])
    announce('b', SWITCH)
    expect(lost).toEqual([`Error: the Sentinels promoted ${NEW} to primary`])
    answers.set('b', { primary: NEW })
    expect((await primary()).name).toBe(NEW)
    announce('a', SWITCH)
    await settle()
    expect(lost).toHaveLength(1)
  })

  it('avoids a demoted primary for 10 s, unless it is promoted again', async () => {
    const { primary, announce, clock, answers } = setUp()
    await primary()
    await settle()
    announce('b', SWITCH)
    await expect(primary()).rejects.toMatchObject({ kind: 'connection', mayHaveRun: false })
    answers.set('b', { primary: NEW })
    expect((await primary()).name).toBe(NEW)
    answers.set('b', { primary: OLD })
    await clock.advance(9999)
    await expect(primary()).rejects.toThrow(`still reports the demoted primary ${OLD}`)
    await clock.advance(1)
    expect((await primary()).name).toBe(OLD)
    announce('a', SWITCH)
    announce('a', 'main 10.0.0.2 6379 10.0.0.1 6379')
    expect((await primary()).name).toBe(OLD)
  })

  it('uses another Sentinel if one does not know the primary', async () => {
    const { primary, answers } = setUp()
    answers.set('a', { primary: null })
    expect((await primary()).name).toBe(OLD)
    answers.set('b', { primary: null })
    await expect(primary()).rejects.toThrow('monitors no primary named main')
  })

  it('closes all connections on close, and opens no more', async () => {
    const one = setUp()
    await one.primary()
    await settle()
    expect(one.open).toBe(2)
    one.monitor.close()
    expect(one.open).toBe(0)
    const before = one.dialled.length
    await expect(one.primary()).rejects.toThrow('closed')
    expect(one.dialled).toHaveLength(before)
  })
})

describe('Sentinels that disagree', () => {
  it('are resolved by the highest epoch, even if most of them are outdated', async () => {
    const { primary, answers, clock, lost, resubscribe } = setUp(['a', 'b', 'c'])
    for (const behind of ['a', 'b']) answers.set(behind, { primary: OLD, epoch: 1 })
    answers.set('c', { primary: NEW, epoch: 2 })
    expect((await primary()).name).toBe(NEW)
    await clock.advance(60_000)
    await resubscribe('a')
    expect((await primary()).name).toBe(NEW)
    expect(lost).toEqual([])
  })

  it('close a connection opened before the up-to-date Sentinel replied', async () => {
    const { primary, answers, clock, lost } = setUp(['a', 'b', 'c'])
    for (const behind of ['a', 'b']) answers.set(behind, { primary: OLD, epoch: 1 })
    answers.set('c', { primary: NEW, epoch: 2, afterMs: 300 })
    const first = primary()
    await clock.advance(50)
    expect((await first).name).toBe(OLD)
    await clock.advance(2000)
    expect(lost).toEqual([`Error: the Sentinels promoted ${NEW} to primary`])
    const next = primary()
    await clock.advance(300)
    expect((await next).name).toBe(NEW)
    await clock.advance(1000)
    expect(lost).toHaveLength(1)
  })

  it('close no connection when the monitor resubscribes to an outdated one', async () => {
    const { primary, answers, lost, resubscribe, clock } = setUp(['a', 'b', 'c'])
    for (const each of ['a', 'b', 'c']) answers.set(each, { primary: NEW, epoch: 2 })
    expect((await primary()).name).toBe(NEW)
    answers.set('a', { primary: OLD, epoch: 1 })
    await resubscribe('a')
    await clock.advance(20_000)
    await resubscribe('a')
    expect(lost).toEqual([])
  })

  it('close no connection if the up-to-date one is the slowest to reply', async () => {
    const { primary, answers, clock, lost } = setUp(['a', 'b', 'c'])
    for (const behind of ['a', 'b']) answers.set(behind, { primary: OLD, epoch: 1, afterMs: 300 })
    answers.set('c', { primary: NEW, epoch: 2 })
    const first = primary()
    await clock.advance(250)
    expect((await first).name).toBe(NEW)
    answers.set('c', { primary: NEW, epoch: 2, afterMs: 400 })
    await clock.advance(5000)
    expect(lost).toEqual([])
  })

  it('may refer to the same server by hostname and by IP address', async () => {
    const { primary, answers, lost, resubscribe, announce } = setUp(['a', 'b', 'c'])
    answers.set('a', { primary: 'old.test:6379', epoch: 3, runId: 'one' })
    for (const each of ['b', 'c']) answers.set(each, { primary: OLD, epoch: 3, runId: 'one' })
    await primary()
    for (const each of ['a', 'b', 'c']) await resubscribe(each)
    expect(lost).toEqual([])
    answers.set('a', { primary: 'new.test:6379', epoch: 4 })
    for (const each of ['b', 'c']) answers.set(each, { primary: NEW, epoch: 4, runId: 'two' })
    announce('b', SWITCH)
    expect(lost).toHaveLength(1)
    expect((await primary()).name).toBe(NEW)
    announce('a', 'main old.test 6379 new.test 6379')
    await settle()
    expect(lost).toHaveLength(1)
  })

  it('resolve to the same server in any listed order', async () => {
    const found = new Set<string>()
    for (const order of ['a b c d', 'd c b a', 'b d a c']) {
      const { primary, answers } = setUp(order.split(' '))
      for (const each of ['a', 'b']) answers.set(each, { primary: OLD, runId: 'one' })
      for (const each of ['c', 'd']) answers.set(each, { primary: NEW, runId: 'two' })
      found.add((await primary()).name)
    }
    expect(found.size).toBe(1)
  })

  it('have their primaries tried in turn if SENTINEL MASTER is denied, which is not retried', async () => {
    const { primary, answers, permissions, asked } = setUp(['a', 'b', 'c'])
    permissions.details = false
    answers.set('c', { primary: NEW })
    const first = await primary()
    expect(first.name).toBe(OLD)
    first.left()
    const second = await primary()
    expect(second.name).toBe(NEW)
    second.left()
    expect((await primary()).name).toBe(OLD)
    expect(asked.filter((each) => each.endsWith(' master'))).toHaveLength(3)
  })
})

describe('Sentinels that agree', () => {
  it('are sent no command that needs an extra permission', async () => {
    const { primary, asked, announce } = setUp()
    await primary()
    await settle()
    announce('b', SWITCH)
    expect(new Set(asked)).toEqual(
      new Set(['a get-master-addr-by-name', 'b get-master-addr-by-name']),
    )
  })

  it('are delayed only briefly by one that does not respond', async () => {
    const { primary, answers, clock } = setUp(['a', 'b', 'c'])
    answers.set('a', { primary: OLD, afterMs: 1_000_000 })
    let foundAt = Number.NaN
    const found = primary().then(() => {
      foundAt = clock.now()
    })
    await clock.advance(1000)
    await found
    expect(foundAt).toBe(50)
  })

  it('fail within connectTimeoutMs if none responds', async () => {
    const { primary, answers, clock } = setUp()
    for (const each of ['a', 'b']) answers.set(each, { primary: OLD, afterMs: 1_000_000 })
    const refused = expect(primary()).rejects.toMatchObject({ kind: 'connection' })
    await clock.advance(1000)
    await refused
  })
})
