import { beforeEach, describe, expect, it } from 'vitest'
import type { Clock, Timer } from '../../../../core/contract/clock.ts'
import type { Reply, SubscriptionListener, Transport } from '../base/transport.ts'
import {
  type Command,
  type Connection,
  type ConnectionListener,
  request,
} from '../protocol/connection.ts'
import { ErrorReply } from '../protocol/reply-reader.ts'
import { ServerTransport } from './server-transport.ts'

/** A clock that the test advances. */
class ManualClock implements Clock {
  #now = 1000
  #timers = new Set<{ at: number; action: () => void }>()

  now(): number {
    return this.#now
  }
  setTimer(action: () => void, delayMs: number): Timer {
    const timer = { at: this.#now + delayMs, action }
    this.#timers.add(timer)
    return { cancel: () => void this.#timers.delete(timer) }
  }
  get pending(): number {
    return this.#timers.size
  }
  async run(ms: number): Promise<void> {
    const end = this.#now + ms
    for (;;) {
      const due = [...this.#timers].filter(({ at }) => at <= end).sort((a, b) => a.at - b.at)[0]
      if (!due) break
      this.#timers.delete(due)
      this.#now = due.at
      due.action()
      await settle()
    }
    this.#now = end
    await settle()
  }
}

/** The number of timers that a connected transport keeps. */
const HEARTBEAT_TIMERS = 1

async function settle(): Promise<void> {
  for (let turn = 0; turn < 3; turn += 1) await new Promise((resolve) => setImmediate(resolve))
}

interface Sent {
  text: string
  answer(value: Reply): void
  fail(error: unknown): void
}

class FakeConnection implements Connection {
  readonly watcher: ConnectionListener
  readonly sent: Sent[] = []
  destroyed = 0
  up: () => void = () => {}
  refuse: (error: unknown) => void = () => {}

  constructor(watcher: ConnectionListener) {
    this.watcher = watcher
  }
  open(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.up = resolve
      this.refuse = reject
    })
  }
  send(command: Command): void {
    if (command.args.includes('wrong')) return command.onError(new TypeError('wrong argument'))
    this.sent.push({
      text: [command.name, ...command.args].join(' '),
      answer: (value) => command.onReply(value),
      fail: (error) => command.onError(error),
    })
  }
  subscribe(channel: string): Promise<unknown> {
    return request(this, 'subscribe', [channel])
  }
  unsubscribe(channel: string): Promise<unknown> {
    return request(this, 'unsubscribe', [channel])
  }
  destroy(): void {
    this.destroyed += 1
  }
}

let clock: ManualClock
let dialled: FakeConnection[]
let subscriberConnections: FakeConnection[]
let disconnects: number
let transport: Transport

beforeEach(() => {
  clock = new ManualClock()
  dialled = []
  subscriberConnections = []
  disconnects = 0
  const dial = (list: FakeConnection[]) => (watcher: ConnectionListener) => {
    const connection = new FakeConnection(watcher)
    list.push(connection)
    return connection
  }
  transport = new ServerTransport(
    {
      client: 'fake',
      topology: 'single',
      keyPrefix: '',
      dialCommands: dial(dialled),
      dialSubscriptions: dial(subscriberConnections),
    },
    { clock, connectTimeoutMs: 500 },
  )
  transport.onDisconnect(() => {
    disconnects += 1
  })
  return () => transport.close()
})

const texts = (connection: FakeConnection | undefined): string[] =>
  (connection?.sent ?? []).map(({ text }) => text)

function run(name: string, timeoutMs = 100): Promise<unknown> {
  const answer = transport.command(name, [], { timeoutMs })
  answer.catch(() => {})
  return answer
}

async function connected(): Promise<FakeConnection> {
  void run('hello')
  dialled[0]?.up()
  await settle()
  dialled[0]?.sent[0]?.answer('OK')
  await clock.run(2000)
  const connection = dialled[0]
  if (!connection) throw new Error('not dialled')
  return connection
}

describe('a command', () => {
  it('is queued in order until the first connection is ready', async () => {
    const answers = [run('a'), run('b', 50), run('c')]
    expect(dialled).toHaveLength(1)
    dialled[0]?.up()
    await settle()
    expect(texts(dialled[0])).toEqual(['a', 'b', 'c'])
    for (const [at, sent] of (dialled[0]?.sent ?? []).entries()) sent.answer(at)
    expect(await Promise.all(answers)).toEqual([0, 1, 2])
    await clock.run(200)
    expect(clock.pending).toBe(HEARTBEAT_TIMERS)
  })

  it('is never sent if it timed out waiting for a connection', async () => {
    const answer = run('a')
    await clock.run(100)
    await expect(answer).rejects.toMatchObject({ kind: 'connection', mayHaveRun: false })
    dialled[0]?.up()
    await settle()
    expect(texts(dialled[0])).toEqual([])
  })

  it('fails immediately after a failed connection attempt, until one succeeds', async () => {
    const first = run('a')
    dialled[0]?.refuse(new Error('refused'))
    await expect(first).rejects.toMatchObject({ kind: 'connection', mayHaveRun: false })
    await expect(run('b')).rejects.toMatchObject({ message: 'refused', mayHaveRun: false })
    await clock.run(50)
    expect(dialled).toHaveLength(2)
    await expect(run('c')).rejects.toMatchObject({ message: 'refused' })
    dialled[1]?.up()
    await settle()
    void run('d')
    expect(texts(dialled[1])).toEqual(['d'])
    expect(disconnects).toBe(0)
  })

  it('with an invalid argument is rejected without closing the connection', async () => {
    const connection = await connected()
    const wrong = transport.command('set', ['wrong'], { timeoutMs: 100 })
    await expect(wrong).rejects.toMatchObject({ kind: 'other', mayHaveRun: false })
    expect(connection.destroyed).toBe(0)
  })

  it('that times out closes the connection if no other reply arrived', async () => {
    const connection = await connected()
    const slow = run('slow')
    const other = run('other', 5000)
    await clock.run(100)
    await expect(slow).rejects.toMatchObject({ kind: 'timeout', mayHaveRun: true })
    await expect(other).rejects.toMatchObject({ kind: 'connection', mayHaveRun: true })
    expect(connection.destroyed).toBe(1)
    expect(disconnects).toBe(1)
    expect(dialled).toHaveLength(2)
  })

  it('that times out keeps the connection if connecting took part of its time', async () => {
    const queued = run('queued')
    await clock.run(60)
    dialled[0]?.up()
    await settle()
    const later = run('later')
    await clock.run(40)
    await expect(queued).rejects.toMatchObject({ kind: 'timeout', mayHaveRun: true })
    expect(dialled[0]?.destroyed).toBe(0)
    await clock.run(60)
    await expect(later).rejects.toMatchObject({ kind: 'timeout' })
    expect(dialled[0]?.destroyed).toBe(1)
  })

  it('that times out keeps the connection if other replies arrive', async () => {
    const connection = await connected()
    const slow = run('slow')
    void run('other')
    connection.sent.at(-1)?.answer('OK')
    await clock.run(100)
    await expect(slow).rejects.toMatchObject({ kind: 'timeout' })
    connection.sent.at(-2)?.answer('too late')
    await settle()
    expect(connection.destroyed).toBe(0)
  })

  it('does not time out if its reply arrived while the event loop was blocked', async () => {
    const connection = await connected()
    const answer = run('a')
    // The timer fires first, then the reply is read, then the timer's deferred check runs.
    const stalled = clock.run(100)
    connection.sent.at(-1)?.answer('in time')
    await stalled
    expect(await answer).toBe('in time')
  })

  it('shares one timer with all commands that have the same timeout', async () => {
    await connected()
    for (let at = 0; at < 100; at += 1) void run('a', at % 2 === 0 ? 100 : 200)
    expect(clock.pending).toBe(HEARTBEAT_TIMERS + 2)
  })

  it('fails once the transport is closed, and may have run if it was in flight', async () => {
    await connected()
    const underWay = run('a')
    await transport.close()
    await expect(underWay).rejects.toMatchObject({ kind: 'connection', mayHaveRun: true })
    await expect(run('b')).rejects.toMatchObject({ kind: 'connection', mayHaveRun: false })
    expect(clock.pending).toBe(0)
    expect(dialled).toHaveLength(1)
  })
})

describe('the connection', () => {
  it('reconnects immediately if it was stable, and with backoff otherwise', async () => {
    const connection = await connected()
    connection.watcher.onLost(new Error('cut'))
    expect(dialled).toHaveLength(2)
    dialled[1]?.up()
    await settle()
    dialled[1]?.watcher.onLost(new Error('cut'))
    expect(dialled).toHaveLength(2)
    await clock.run(50)
    expect(dialled).toHaveLength(3)
    expect(disconnects).toBe(2)
  })

  it('is retried indefinitely, with a backoff of at most 500 ms', async () => {
    void run('a')
    for (let round = 0; round < 20; round += 1) {
      dialled.at(-1)?.refuse(new Error('refused'))
      await settle()
      await clock.run(500)
      expect(dialled).toHaveLength(round + 2)
    }
  })

  it('is retried with a longer backoff after a rejected password', async () => {
    const refused = new Error('WRONGPASS invalid username-password pair')
    void run('a')
    for (let round = 0; round < 12; round += 1) {
      const before = dialled.length
      dialled.at(-1)?.refuse(refused)
      await settle()
      // Advance only until the next attempt, which would otherwise time out.
      for (let step = 0; dialled.length === before && step < 200; step += 1) await clock.run(100)
      expect(dialled).toHaveLength(before + 1)
    }
    const before = dialled.length
    dialled.at(-1)?.refuse(refused)
    await settle()
    await clock.run(900)
    expect(dialled).toHaveLength(before)
  })

  it('is abandoned after connectTimeoutMs', async () => {
    void run('a', 5000)
    await clock.run(500)
    expect(dialled[0]?.destroyed).toBe(1)
    dialled[0]?.up()
    await clock.run(50)
    expect(dialled).toHaveLength(2)
    expect(texts(dialled[0])).toEqual([])
  })

  it.each([
    "READONLY You can't write against a read only replica.",
    "ERR user_script:1: READONLY You can't write against a read only replica. script: on @user_script:1.",
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
    'LOADING Redis is loading the dataset in memory',
  ])('to a demoted primary is closed, even with commands in flight: %s', async (errorText) => {
    const connection = await connected()
    const answer = run('set')
    const underWay = run('set')
    connection.sent.at(-2)?.fail(new Error(errorText))
    await expect(answer).rejects.toMatchObject({ kind: 'unavailable', mayHaveRun: false })
    await expect(underWay).rejects.toMatchObject({ kind: 'connection', mayHaveRun: true })
    expect(connection.destroyed).toBe(1)
    expect(dialled).toHaveLength(2)
  })

  it('backs off while the address still points to the replica', async () => {
    await connected()
    for (let ms = 0; ms < 10_000; ms += 10) {
      const connection = dialled.at(-1)
      connection?.up()
      await settle()
      void run('set')
      connection?.sent.at(-1)?.fail(new Error("READONLY You can't write"))
      await clock.run(10)
    }
    // The backoff is at most 500 ms, and at least 250 ms after the first few attempts.
    expect(dialled.length).toBeGreaterThan(20)
    expect(dialled.length).toBeLessThan(50)
  })

  it('is kept while a newly started server loads its data', async () => {
    void run('get')
    dialled[0]?.up()
    await settle()
    dialled[0]?.sent[0]?.fail(new Error('LOADING Redis is loading the dataset in memory'))
    await settle()
    expect(dialled[0]?.destroyed).toBe(0)
  })
})

describe('a subscription', () => {
  const listener = (more: Partial<SubscriptionListener> = {}): SubscriptionListener => ({
    message() {},
    ready() {},
    broken() {},
    ...more,
  })

  it('that is rejected or unconfirmed is retried on a new connection', async () => {
    let readyCount = 0
    transport.subscribe('news', listener({ ready: () => void (readyCount += 1) }))
    subscriberConnections[0]?.up()
    await settle()
    subscriberConnections[0]?.sent[0]?.fail(
      new Error('NOPERM no permissions to access the channel'),
    )
    await settle()
    await clock.run(60)
    subscriberConnections[1]?.up()
    await settle()
    await clock.run(500)
    expect(subscriberConnections[1]?.destroyed).toBe(1)
    await clock.run(100)
    subscriberConnections[2]?.up()
    await settle()
    expect(texts(subscriberConnections[2])).toEqual(['subscribe news'])
    subscriberConnections[2]?.sent[0]?.answer(1)
    await settle()
    expect(readyCount).toBe(1)
  })

  it('can be closed and replaced from its own listener', async () => {
    const subscription = transport.subscribe(
      'news',
      listener({
        broken() {
          void subscription.close()
          transport.subscribe('other', listener())
        },
      }),
    )
    subscriberConnections[0]?.up()
    await settle()
    subscriberConnections[0]?.sent[0]?.answer(1)
    await clock.run(2000)
    subscriberConnections[0]?.watcher.onLost(new Error('cut'))
    await clock.run(50)
    expect(subscriberConnections).toHaveLength(2)
    subscriberConnections[1]?.up()
    await settle()
    expect(texts(subscriberConnections[1])).toEqual(['subscribe other'])
  })
})

describe('a channel without listeners', () => {
  const quiet: SubscriptionListener = { message() {}, ready() {}, broken() {} }

  it('is unsubscribed while others stay open, unless the ACL has denied UNSUBSCRIBE', async () => {
    transport.subscribe('kept', quiet)
    const others = ['a', 'b', 'c'].map((name) => transport.subscribe(name, quiet))
    subscriberConnections[0]?.up()
    await settle()
    for (const sent of subscriberConnections[0]?.sent ?? []) sent.answer(1)
    await settle()
    const before = subscriberConnections[0]?.sent.length
    await others[0]?.close()
    subscriberConnections[0]?.sent.at(-1)?.fail(new Error('cut'))
    await settle()
    await others[1]?.close()
    expect(texts(subscriberConnections[0]).slice(before)).toEqual([
      'unsubscribe a',
      'unsubscribe b',
    ])
    subscriberConnections[0]?.sent
      .at(-1)
      ?.fail(new ErrorReply('NOPERM this user has no permissions'))
    await settle()
    await others[2]?.close()
    expect(texts(subscriberConnections[0]).slice(before)).toHaveLength(2)
    expect(subscriberConnections[0]?.destroyed).toBe(0)
  })

  it('is not used to check that both connections reach the same server', async () => {
    const connection = await connected()
    const first = transport.subscribe('first', quiet)
    transport.subscribe('second', quiet)
    subscriberConnections[0]?.up()
    await settle()
    for (const sent of subscriberConnections[0]?.sent ?? []) sent.answer(1)
    await settle()
    await first.close()
    for (const sent of connection.sent) sent.answer(0)
    await settle()
    expect(texts(connection).at(-1)).toBe('publish second ')
    expect([connection.destroyed, subscriberConnections[0]?.destroyed]).toEqual([0, 0])
  })
})

describe('the subscription and command connections', () => {
  const quiet: SubscriptionListener = { message() {}, ready() {}, broken() {} }

  /** Opens the subscription, and replies to the probe PUBLISH with this subscriber count. */
  async function subscribeAndProbe(subscriberCount: number): Promise<void> {
    transport.subscribe('news', quiet)
    subscriberConnections.at(-1)?.up()
    await settle()
    subscriberConnections.at(-1)?.sent[0]?.answer(1)
    await settle()
    expect(texts(dialled.at(-1)).at(-1)).toBe('publish news ')
    dialled.at(-1)?.sent.at(-1)?.answer(subscriberCount)
    await settle()
  }

  it('are kept if they reach the same server', async () => {
    const connection = await connected()
    await subscribeAndProbe(1)
    expect([connection.destroyed, subscriberConnections[0]?.destroyed]).toEqual([0, 0])
  })

  it('reconnect the older of the two if they reach different servers', async () => {
    const connection = await connected()
    await subscribeAndProbe(0)
    expect([connection.destroyed, subscriberConnections[0]?.destroyed]).toEqual([1, 0])
    dialled[1]?.up()
    await settle()
    expect(texts(dialled[1])).toEqual(['publish news '])
    dialled[1]?.sent[0]?.answer(1)
    await clock.run(1000)
    // From now on the subscription connection is the older one.
    dialled[1]?.watcher.onLost(new Error('cut'))
    dialled[2]?.up()
    await settle()
    dialled[2]?.sent[0]?.answer(0)
    await settle()
    expect([dialled[2]?.destroyed, subscriberConnections[0]?.destroyed]).toEqual([0, 1])
    expect(subscriberConnections).toHaveLength(2)
  })

  it('replace the command connection only once if a proxy counts no subscribers', async () => {
    await connected()
    await subscribeAndProbe(0)
    dialled[1]?.up()
    for (let step = 0; step < 40; step += 1) {
      subscriberConnections.at(-1)?.up()
      await settle()
      for (const command of subscriberConnections.at(-1)?.sent.splice(0) ?? []) command.answer(1)
      await settle()
      for (const command of dialled[1]?.sent.splice(0) ?? []) command.answer(0)
      await clock.run(100)
    }
    expect(dialled).toHaveLength(2)
    expect(subscriberConnections.length).toBeGreaterThan(2)
  })

  it('are kept if the ACL denies PUBLISH', async () => {
    await connected()
    transport.subscribe('news', quiet)
    subscriberConnections[0]?.up()
    await settle()
    subscriberConnections[0]?.sent[0]?.answer(1)
    await settle()
    dialled[0]?.sent.at(-1)?.fail(new Error('NOPERM this user has no permissions'))
    await settle()
    expect([dialled.length, subscriberConnections.length]).toEqual([1, 1])
  })

  it('detect a demoted primary even if no command is sent', async () => {
    const connection = await connected()
    await subscribeAndProbe(1)
    await clock.run(2000)
    expect(texts(connection).at(-1)).toBe('hello')
    connection.sent.at(-1)?.answer(['server', 'redis', 'role', 'replica', 'modules', []])
    await settle()
    expect(connection.destroyed).toBe(1)
  })

  it('stop checking the server role after a long idle period', async () => {
    const connection = await connected()
    await subscribeAndProbe(1)
    for (let beat = 0; beat < 20; beat += 1) {
      const before = connection.sent.length
      await clock.run(1000)
      for (const sent of connection.sent.slice(before)) sent.answer(['role', 'master'])
      await settle()
    }
    const asked = connection.sent.length
    await clock.run(10_000)
    expect(connection.sent.length).toBe(asked)
  })
})
