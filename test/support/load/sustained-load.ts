import type { Holdfast } from 'holdfast'
import { expect } from 'vitest'
import { range } from './load.ts'

type Prepare = (holdfast: Holdfast, name: string) => Promise<(round: number) => Promise<unknown>>

/** For each kind of request, prepares a call that can be repeated. */
export const REQUESTS: Record<string, Prepare> = {
  run: async (holdfast, name) => () => holdfast.mutex(name).run(() => {}),
  once: async (holdfast, name) => (round) => holdfast.once(`${name}:${round}`, () => 1),
  inspect: async (holdfast, name) => () => holdfast.inspect(name),
  async renew(holdfast, name) {
    const lease = await holdfast.mutex(name).acquire()
    return () => lease.renew()
  },
}

/** Far more than arrival order allows, since a call takes at most ten requests. */
const MAX_ROUNDS = 60

/** Expects one call of each kind to finish while `workers` repeat one kind without a pause. */
export async function serveBeside(holdfast: Holdfast, kind: string, workers: number) {
  await holdfast.once('warm-up', () => 1)
  const calls = await Promise.all(range(workers).map((at) => REQUESTS[kind]!(holdfast, `w${at}`)))
  const unserved = new Set(Object.keys(REQUESTS))
  let started = 0
  const load = calls.map(async (call) => {
    while (unserved.size > 0 && started < MAX_ROUNDS * workers) await call(started++)
    return [...unserved]
  })
  const others = Object.entries(REQUESTS).map(async ([other, prepare]) => {
    await (await prepare(holdfast, other))(0)
    unserved.delete(other)
  })
  const [starved] = await Promise.all([Promise.race(load), ...load, ...others])
  expect(starved).toEqual([])
}
