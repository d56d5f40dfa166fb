import {
  type Engine,
  EngineError,
  type Finding,
  type Holdfast,
  type HoldfastOptions,
  UnsupportedError,
} from 'holdfast'
import { memory } from 'holdfast/memory'
import { describe, expect, it } from 'vitest'
import { rig } from '../../../test/support/simulation/rig.ts'

/** A memory engine that claims to be shared, with some methods replaced by `patch`. */
function patched(
  patch: (engine: Engine) => Partial<Engine>,
  options: HoldfastOptions = {},
): { holdfast: Holdfast; run: () => Promise<readonly Finding[]>; engine: Engine } {
  const { clock, store, process } = rig()
  const inner = memory({ clock, store })
  const engine: Engine = Object.create(inner, {
    guarantees: { value: { ...inner.guarantees, shared: true }, writable: true },
  })
  // The memory engine keeps its state in private fields.
  for (const call of ['acquire', 'wait', 'renew', 'release', 'inspect', 'list', 'close'] as const) {
    Object.assign(engine, { [call]: inner[call].bind(inner) })
  }
  Object.assign(engine, patch({ ...engine, guarantees: engine.guarantees }))
  const { holdfast } = process({ engine, ...options })
  const run = async (): Promise<readonly Finding[]> => {
    const findings = holdfast.diagnose()
    let isOver = false
    const over = findings.finally(() => (isOver = true)).catch(() => undefined)
    for (let step = 0; step < 400 && !isOver; step += 1) await clock.advance(50)
    await over
    return await findings
  }
  return { holdfast, run, engine }
}

const codes = (findings: readonly Finding[]): string[] => findings.map(({ code }) => code)

const failure = (message: string): (() => Promise<never>) => {
  return async () => {
    throw new Error(message)
  }
}

describe('diagnose', () => {
  it('reports nothing for a healthy engine, and leaves no lock behind', async () => {
    const { run, holdfast, engine } = patched(() => ({}))
    expect(await run()).toEqual([])
    expect(await engine.list({ prefix: '', limit: 100 })).toEqual({ names: [] })
    await holdfast.close()
  })

  it.each([
    [['a'], 'A lock could not be read'],
    [['a', 'b'], '2 locks could not be read'],
  ])('fails once if the locks %j are unreadable', async (damaged, seen) => {
    const { run, holdfast } = patched((engine) => ({
      async inspect(lock, options) {
        if (!damaged.includes(lock)) return await engine.inspect(lock, options)
        const failure = { outcome: 'unknown', transient: false, unreadable: true } as const
        const problem = 'its log is damaged'
        throw new EngineError({ ...failure, engine: 'memory', operation: 'inspect', lock, problem })
      },
      list: async () => ({ names: ['a', 'b', 'c'] }),
    }))
    expect(await run()).toMatchObject([
      {
        code: 'unreadable',
        severity: 'danger',
        seen: expect.stringMatching(`^${seen}.*"a".*damaged`),
      },
    ])
    await holdfast.close()
  })

  it('notes that memory locks are not shared between processes', async () => {
    const { holdfast } = rig().process()
    expect(await holdfast.diagnose()).toMatchObject([{ code: 'not-shared', severity: 'note' }])
  })

  it('accepts an engine without notifications, FIFO order or fencing tokens', async () => {
    for (const lacking of ['push', 'fifo', 'fence']) {
      const { run } = patched(({ guarantees }) => ({
        guarantees: { ...guarantees, [lacking]: false },
      }))
      expect(await run()).toEqual([])
    }
  })

  it("includes the engine's own findings, sorted by severity", async () => {
    const engineFindings = (['note', 'danger', 'warning'] as const).map((severity) => ({
      code: severity,
      severity,
      seen: '',
      endangers: '',
      advice: '',
    }))
    const received: unknown[] = []
    const { run } = patched(
      () => ({
        async diagnose(expected) {
          received.push(expected)
          return engineFindings
        },
      }),
      { ttlMs: 4000, requestTimeoutMs: 3000 },
    )
    expect(codes(await run())).toEqual(['danger', 'warning', 'note'])
    expect(received).toEqual([{ ttlMs: 4000, requestTimeoutMs: 3000, quick: false }])
  })

  it('reports an unreachable engine, and skips the other checks', async () => {
    const { run } = patched(() => ({ diagnose: failure('gone'), acquire: failure('asked') }))
    expect(await run()).toMatchObject([{ code: 'unreachable', severity: 'danger', seen: 'gone' }])
  })

  it('reports a refused set-up with its remedy, and not as unreachable', async () => {
    const cause = new UnsupportedError('It is too old. Upgrade it.')
    const call = { engine: 'memory', operation: 'connect', problem: 'it is too old' }
    const wrapped = new EngineError({ ...call, cause, outcome: 'none', transient: false })
    for (const error of [cause, wrapped]) {
      const { run } = patched(() => ({ diagnose: () => Promise.reject(error) }))
      expect(await run()).toMatchObject([
        { code: 'setup-refused', severity: 'danger', advice: cause.message },
      ])
    }
  })

  it('reports why the trial lock cannot be acquired', async () => {
    const { run } = patched(() => ({ acquire: failure('no rights') }))
    expect(await run()).toMatchObject([{ code: 'trial-failed', seen: 'no rights' }])
    // oxlint-disable-next-line typescript/prefer-promise-reject-errors -- a custom engine may
    const odd = patched(() => ({ acquire: () => Promise.reject('words') }))
    expect(await odd.run()).toMatchObject([{ code: 'trial-failed', seen: 'words' }])
  })

  it('detects an engine that refuses a free lock', async () => {
    const { run } = patched(() => ({ acquire: async () => ({ state: 'absent' }) }))
    expect(codes(await run())).toEqual(['trial-failed'])
  })

  it('detects two simultaneous holders', async () => {
    let fence = 0
    const { run } = patched(() => ({
      acquire: async () => ({ state: 'held', fence: fence++, deadline: 1e9 }),
    }))
    expect(codes(await run())).toEqual(['exclusion'])
  })

  it.each([
    ['renewed', { renew: async () => [{ state: 'absent' }] }],
    ['inspected', { inspect: async () => null }],
    ['released', { release: async () => false }],
  ] as const)('detects a lock that has vanished when it is %s', async (_when, patch) => {
    const { run } = patched(() => patch as Partial<Engine>)
    expect(codes(await run())).toEqual(['lock-vanished'])
  })

  it('detects a released lock that is not granted to the next waiter', async () => {
    const { run } = patched((inner) => {
      let released = false
      return {
        acquire: async (claim) => (released ? { state: 'absent' } : await inner.acquire(claim)),
        release: async () => (released = true),
        wait: async () => ({ state: 'waiting', ahead: 0, ticket: 1, lookMs: 0 }),
      }
    })
    expect(codes(await run())).toEqual(['lock-vanished'])
  })

  it('reports the error of a renewal with unknown status', async () => {
    const error = new Error('not served') as EngineError
    const { run } = patched(() => ({ renew: async () => [{ state: 'unknown', error }] }))
    expect(await run()).toMatchObject([{ code: 'trial-failed', seen: 'not served' }])
  })

  it('detects a fencing token that does not increase', async () => {
    const { run } = patched((inner) => ({
      async acquire(claim) {
        const status = await inner.acquire(claim)
        return status.state === 'held' ? { ...status, fence: 7 } : status
      },
    }))
    expect(await run()).toMatchObject([
      { code: 'fence', seen: 'The fencing token went from 7 to 7.' },
    ])
  })

  it('detects a waiter that is not notified of its grant', async () => {
    const { run } = patched(() => ({
      wait: (_entry, signal) =>
        new Promise((_, reject) => {
          signal.addEventListener('abort', () => reject(signal.reason as Error))
        }),
    }))
    expect(await run()).toMatchObject([{ code: 'handoff', severity: 'warning' }])
  })

  it.each([
    [{ ttlMs: 10_000, requestTimeoutMs: 5000 }, []],
    [{ ttlMs: 1200, requestTimeoutMs: 5000 }, ['warning']],
    [{ ttlMs: 10_000, requestTimeoutMs: 400 }, ['warning']],
    [{ ttlMs: 500, requestTimeoutMs: 5000 }, ['danger']],
  ])('rates a latency of 200 ms against %j', async (options, severities) => {
    const { clock, store, process } = rig()
    const inner = memory({ clock, store })
    const { holdfast } = process({ plan: [], ...options, engine: inner })
    const renew = inner.renew.bind(inner)
    Object.assign(inner, {
      async renew(entries: Parameters<typeof renew>[0]) {
        await new Promise<void>((resolve) => clock.setTimer(resolve, 200))
        return await renew(entries)
      },
    })
    const findings = holdfast.diagnose()
    for (let step = 0; step < 100; step += 1) await clock.advance(50)
    const slow = (await findings).filter(({ code }) => code === 'latency')
    expect(slow.map(({ severity }) => severity)).toEqual(severities)
  })

  it('rejects if the Holdfast is closed before or during the call', async () => {
    const { run, holdfast } = patched(() => ({}))
    await holdfast.close()
    await expect(run()).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
    for (const call of ['diagnose', 'renew'] as const) {
      const other = patched(() => ({
        [call]: async () => {
          await other.holdfast.close()
          throw new Error('cut')
        },
      }))
      await expect(other.run()).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
    }
  })
})
