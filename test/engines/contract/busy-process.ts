import { setImmediate } from 'node:timers/promises'
import { connect } from 'holdfast'
import { expect, it } from 'vitest'

/** Long enough for a lease to survive when the test process is descheduled. */
export const TTL_MS = 2500

export function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
}

/** What every engine guarantees to a process that really blocks its event loop. */
export function busyProcessTests(url: () => string): void {
  it('runs a batch of blocking callbacks under valid leases', async () => {
    await using holdfast = await connect(url(), { ttlMs: TTL_MS })
    const calls = Array.from({ length: 30 }, (_, at) =>
      holdfast.mutex(`order ${at}`).run(({ held }) => {
        block(TTL_MS / 20)
        return held
      }),
    )
    expect(await Promise.all(calls)).toEqual(calls.map(() => true))
  })

  it('runs a job once if the loop blocks while its request is in flight', async () => {
    // The block outlasts every timeout, so a retry could not hide a false one.
    await using holdfast = await connect(url(), { ttlMs: TTL_MS, requestTimeoutMs: 2000 })
    await holdfast.mutex('warm-up').run(() => undefined)
    const tick = (name: string) =>
      holdfast.mutex(name).tryRun(({ held }) => held, { minHoldMs: 43_200_000 })
    await setImmediate()
    const sent = tick('sent')
    await new Promise((resolve) => process.nextTick(resolve))
    const unsent = tick('unsent')
    block(TTL_MS + 200)
    expect(await sent).toEqual({ ran: true, value: true })
    expect(await unsent).toEqual({ ran: true, value: true })
    expect(await tick('sent')).toMatchObject({ ran: false })
  })

  it('keeps extended leases through a blocked event loop, and reports a lost one', async () => {
    await using holdfast = await connect(url(), { ttlMs: TTL_MS })
    const extended = [
      await holdfast.mutex('extended').acquire(),
      await holdfast.mutex('delayed').acquire({ lockDelayMs: 100, minHoldMs: 100 }),
      await holdfast.election('leader').campaign(),
    ]
    for (const lease of extended) await lease.renew({ ttlMs: 60_000 })
    const call = holdfast.mutex('plain').run(({ signal }) => {
      block(TTL_MS + 200)
      return signal.aborted
    })
    await expect(call).rejects.toMatchObject({
      completed: true,
      result: true,
      message: expect.stringContaining('event loop was blocked'),
    })
    for (const lease of extended) {
      expect((await holdfast.inspect(lease.name))?.holders[0]?.ttlMs).toBeGreaterThan(TTL_MS)
      expect(await lease.release()).toBe(true)
    }
  })
}
