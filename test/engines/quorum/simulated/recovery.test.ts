import { quorum } from 'holdfast/quorum'
import { seededRandom } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { checkedFaultyEngine } from '../../../support/faults/plans.ts'
import { RecoveringServer } from '../../../support/simulation/recovering-server.ts'
import { rig, watch } from '../../../support/simulation/rig.ts'

/** One node per argument: the length of its pause, or `down`. */
function setup(...pauses: (number | 'down')[]) {
  const { clock, process } = rig()
  const random = seededRandom(2)
  const nodes = pauses.map((pause) => {
    const server = new RecoveringServer(clock)
    if (pause !== 'down') server.pause(pause)
    return { server, plan: pause === 'down' ? [{ refuse: 1 }] : [] }
  })
  const connect = () => {
    const engines = nodes.map(({ server, plan }) =>
      checkedFaultyEngine(server.engine(), { clock, random, plan }),
    )
    return process({ engine: quorum(engines, { clock, random }) }).holdfast
  }
  return { clock, connect, holdfast: connect() }
}

describe('recovery pauses on a quorum', () => {
  it('hides the pause of a minority, and hands off on the other nodes', async () => {
    const { clock, holdfast } = setup(60_000, 0, 0)
    expect(await holdfast.recovery()).toBeNull()
    expect(await holdfast.inspect('a')).toBeNull()
    const election = holdfast.election('a')
    const leader = await election.campaign()
    expect(await election.leader()).toMatchObject({ fence: leader.fence })
    const late = watch(election.campaign({ timeoutMs: 1000 }))
    const next = watch(election.campaign())
    await clock.advance(1000)
    expect(late.error).toMatchObject({ recovery: undefined, occupant: { ours: true } })
    await leader.resign()
    await clock.advance(100)
    expect(next.value?.held).toBe(true)
  })

  it.each<(number | 'down')[]>([
    [0, 8000, 20_000],
    [20_000, 3000, 8000],
    ['down', 0, 8000],
  ])('reports the time until a majority can grant: %s, %s, %s', async (...pauses) => {
    const { clock, holdfast, connect } = setup(...pauses)
    const recovery = { remainingMs: 8000, scope: 'server' }
    expect(await holdfast.recovery()).toEqual(recovery)
    expect(await holdfast.inspect('a')).toMatchObject({ holders: [], recovery })
    const late = watch(holdfast.mutex('a').acquire({ timeoutMs: 2000 }))
    const patient = watch(holdfast.mutex('a').acquire())
    const ticks = [1, 2, 3].map(() =>
      watch(
        connect()
          .mutex('job')
          .tryRun(() => 1, { minHoldMs: 30_000 }),
      ),
    )
    await clock.advance(7999)
    // The reported time ages while a round waits for an unresponsive node.
    expect(late.error).toMatchObject({ recovery: { remainingMs: expect.closeTo(6000, -3) } })
    expect([patient, ...ticks].some(({ settled }) => settled)).toBe(false)
    await clock.advance(2000)
    expect(patient.value?.held).toBe(true)
    expect(ticks.filter(({ value }) => value?.ran)).toHaveLength(1)
  })

  it('ends the pause if a majority replies, and otherwise rejects', async () => {
    const { holdfast } = setup(8000, 8000, 'down')
    expect(await holdfast.endRecovery()).toBe(true)
    expect(await holdfast.mutex('a').tryAcquire()).not.toBeNull()
    const { engine } = setup(8000, 'down', 'down').holdfast
    await expect(engine.recovery?.()).rejects.toMatchObject({ code: 'HOLDFAST_NO_QUORUM' })
    await expect(engine.endRecovery?.()).rejects.toMatchObject({ code: 'HOLDFAST_NO_QUORUM' })
  })
})
