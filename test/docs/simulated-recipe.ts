import type { JobCluster } from '../support/jobs/jobs.ts'
import { importRecipe } from './recipe.ts'

const SLEEP = "import { setTimeout as sleep } from 'node:timers/promises'"
const SIMULATED_TIME = `
export const time = {}
const sleep = (ms) => time.cluster.work(ms)
const Date = { now: () => time.cluster.clock.now() }`

/** Imports the function `name` from the recipe of that name. It waits on the cluster's clock. */
export async function importWaitingRecipe(
  cluster: JobCluster,
  name: string,
  edits: Record<string, string> = {},
) {
  const recipe = await importRecipe(name, { ...edits, [SLEEP]: SIMULATED_TIME })
  recipe.time.cluster = cluster
  return recipe[name]
}

/** Advances the clock until the call has settled, which must happen within `limitMs`. */
export async function finish<T>({ clock }: JobCluster, call: Promise<T>, limitMs = 700_000) {
  let isSettled = false
  void Promise.allSettled([call]).then(() => (isSettled = true))
  for (const deadline = clock.now() + limitMs; !isSettled; await clock.advance(100)) {
    if (clock.now() > deadline) throw new Error(`The call has not settled within ${limitMs} ms.`)
  }
  return await call
}
