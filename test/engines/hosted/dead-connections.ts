import type { Engine } from 'holdfast'
import { expect } from 'vitest'
import { type Profile, startRelay } from '../../../scripts/servers/relay.mjs'
import { until } from '../../support/until.ts'

interface StallingProxy {
  /** Applies to new connections. */
  isStalling: boolean
  /** How many connections have stalled. */
  stalled: number
  readonly profile: Profile
}

/** A proxy that accepts a connection, but forwards nothing from the first request with `text` on. */
export function stallingAt(text: string): StallingProxy {
  const proxy: StallingProxy = {
    isStalling: false,
    stalled: 0,
    profile(link) {
      if (!proxy.isStalling) return undefined
      let isStalled = false
      return {
        fromClient(bytes) {
          if (isStalled) return
          isStalled = bytes.includes(text)
          if (isStalled) proxy.stalled += 1
          else link.toServer(bytes)
        },
      }
    },
  }
  return proxy
}

/** Counts the calls that are sent into dead connections, so a stalled machine changes nothing. */
export async function expectOneTimeoutAfterIdleness(
  port: number,
  url: string,
  open: (url: string, options: { commandTimeoutMs: number; connectTimeoutMs: number }) => Engine,
): Promise<void> {
  const links: { hasWorked: boolean; isDead: boolean }[] = []
  let lostCalls = 0
  await using relay = await startRelay(port, (link) => {
    const state = { hasWorked: false, isDead: false }
    links.push(state)
    return {
      fromClient(bytes) {
        const mentions = (name: string) =>
          bytes.includes(name) || bytes.includes(Buffer.from(name).toString('hex'))
        state.hasWorked ||= mentions('before-idleness')
        if (!state.isDead) link.toServer(bytes)
        else if (mentions('after-idleness')) lostCalls += 1
      },
    }
  })
  const engine = open(relay.urlFor(url), { commandTimeoutMs: 1000, connectTimeoutMs: 60_000 })
  const warmUp = async () => {
    for (const state of links) state.hasWorked = false
    await Promise.all([1, 2, 3, 4].map((n) => engine.inspect(`before-idleness ${n}`)))
    return links.filter(({ hasWorked }) => hasWorked).length >= 3
  }
  await until(warmUp, { what: 'several connections', timeoutMs: 60_000 })
  for (const state of links) state.isDead = true
  const call = () => engine.inspect('after-idleness').then(() => true)
  await until(call, { what: 'a new connection', timeoutMs: 60_000 })
  expect(lostCalls).toBeLessThanOrEqual(1)
}
