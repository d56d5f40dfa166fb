import { renameSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { temporaryFolder } from '../../../../scripts/servers/reaper.mjs'
import type { History } from '../../backlog/history.ts'
import { play } from '../../backlog/play.ts'
import { drawScript, type Scenario } from '../../backlog/script.ts'
import { REPLICAS, type World } from '../../backlog/world.ts'
import { Random } from '../random.ts'
import { Replicas } from './replicas.ts'
import { sites } from './sites.ts'

const TTL_MS = 10_000

/** Plays a backlog with real processes. `library` is the folder of a built package. */
export async function runBacklog(
  name: string,
  seed: number,
  library: string,
  unitMs = 1000,
): Promise<{ history: History; scenario: Scenario }> {
  const require = createRequire(`${library}/package.json`)
  const { connect } = require('holdfast') as typeof import('holdfast')
  const tablePath = `${temporaryFolder('holdfast-backlog-')}/table.json`
  await using site = await sites[name]!()
  await using operator = await connect(site.url)
  using replicas = new Replicas()
  for (let count = 0; count < REPLICAS; count++) await replicas.add(library, site.url, tablePath)

  const world: World = {
    events: replicas.events,
    slackMs: 2000,
    pauseMs: site.pauses ? TTL_MS : 0,
    now: () => Date.now(),
    sleep: (ms) => sleep(ms, undefined, { signal: replicas.crashed }),
    save(table) {
      writeFileSync(`${tablePath}.new`, JSON.stringify(table))
      renameSync(`${tablePath}.new`, tablePath)
    },
    start: (replica, settings) => replicas.start(replica, settings),
    stop: (replica) => replicas.stop(replica),
    kill: (replica) => replicas.kill(replica),
    snapshot: () => site.snapshot(),
    loseData: () => site.loseData(),
    jobs: () => operator.jobs(),
  }
  const scenario = { unitMs, ttlMs: TTL_MS, listMs: 20, loss: site.loss }
  const history = await play(world, drawScript(new Random(seed), scenario, Date.now()))
  return { history, scenario }
}
