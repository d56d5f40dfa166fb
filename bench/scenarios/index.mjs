import { busyScenarios, manyBusyLocks } from './busy.mjs'
import { burst } from './capacity.mjs'
import { runningCosts } from './costs.mjs'
import { databaseScenarios } from './databases.mjs'
import { distantCalls, distantServer } from './distant.mjs'
import { distantStatus } from './distant-status.mjs'
import { handoffScenarios } from './handoff.mjs'
import { idleScenarios } from './idle.mjs'
import { memoryScenarios } from './memory.mjs'
import { onceInScenarios } from './once-in.mjs'
import { packageScenarios } from './package.mjs'
import { queueScenarios } from './queues.mjs'
import { scheduleRows, scheduleRushes } from './schedule-rows.mjs'
import { service } from './service.mjs'
import {
  callbackCost,
  coldProcess,
  onceCost,
  uncontendedScenarios,
  waitCost,
} from './uncontended.mjs'

/** @import { Context } from '../suite/context.mjs' */

/**
 * @typedef {object} Scenario
 * @property {string} name
 * @property {string} title
 * @property {string} [note]
 * @property {Record<string, string>} columns Labels by key. Tables show the ratios of the first.
 * @property {string[]} [totals] The columns that are summed over the rounds.
 * @property {string[]} [unsteady] The columns that have ratios only with a confidence interval.
 * @property {string} [baseline] The contender that the others are compared with.
 * @property {boolean} [quick] Whether a quick run includes it.
 * @property {string} [server] The server that it shares with the scenarios next to it.
 * @property {number} budgetMs Its share of a full run on two cores, including set-up.
 * @property {boolean} [fixedSize] Whether it takes as long as its work does, whatever the budget.
 * @property {boolean} [standalone] Whether it is published apart from a full run, which keeps its result.
 * @property {boolean} [publishesOtherBuilds] Whether the published page keeps its `--against` builds.
 * @property {(context: Context) => Promise<import('../suite/entries.mjs').Series[]>} run
 */

/** @type {Scenario[]} */
export const scenarios = [
  ...['redis', 'postgres', 'sqlite'].map(service),
  runningCosts,
  distantServer,
  distantCalls,
  ...uncontendedScenarios,
  coldProcess,
  waitCost,
  onceCost,
  callbackCost,
  ...handoffScenarios,
  ...queueScenarios,
  ...idleScenarios,
  burst,
  ...memoryScenarios,
  ...packageScenarios,
  ...databaseScenarios,
  ...busyScenarios,
  manyBusyLocks,
  scheduleRows,
  ...scheduleRushes,
  distantStatus,
  ...onceInScenarios,
]

/** @param {string} name */
export const isStandalone = (name) =>
  scenarios.some((each) => each.name === name && each.standalone)
