import { HOLDFAST } from '../contenders/holdfast.mjs'
import { VERROU } from '../contenders/peers.mjs'
import { BARE_LOCK } from '../contenders/raw.mjs'
import { backends, SHARED_SERVERS } from '../suite/backends.mjs'
import { QUEUE_ENGINES, queueGrowth } from './queues.mjs'
import { service } from './service.mjs'
import { PARALLEL, SERIAL, uncontended } from './uncontended.mjs'

const COLUMNS = { perSecond: 'Operations/s', clientCpuUs: 'Client CPU µs', commands: 'Queries' }

/** @param {'mysql' | 'mariadb'} engine */
const parallel = (engine) =>
  uncontended({
    name: `${engine}-parallel`,
    title: `${backends[engine].label}: 64 operations in flight over 1,000 locks`,
    engine,
    baseline: BARE_LOCK,
    columns: COLUMNS,
    contenders: [BARE_LOCK, HOLDFAST, VERROU],
    load: PARALLEL,
    warmUpMs: 3000,
    rounds: 12,
    roundMs: 400,
    budgetMs: 32_000,
  })

/**
 * The scenarios on MySQL, MariaDB and MongoDB, grouped so that they share a server.
 * @type {import('./index.mjs').Scenario[]}
 */
export const databaseScenarios = SHARED_SERVERS.flatMap((engine) => {
  const peers = engine === 'mongodb' ? [] : [VERROU]
  return [
    service(engine),
    uncontended({
      name: `${engine}-serial`,
      title: `${backends[engine].label}: one operation at a time`,
      engine,
      baseline: BARE_LOCK,
      columns: COLUMNS,
      contenders: [BARE_LOCK, HOLDFAST, ...peers],
      load: SERIAL,
      warmUpMs: 1500,
      rounds: 24,
      roundMs: 100,
      budgetMs: engine === 'mongodb' ? 25_000 : 17_000,
    }),
    ...(engine === 'mongodb' ? [] : [parallel(engine)]),
    ...(QUEUE_ENGINES.includes(engine) ? [queueGrowth(engine)] : []),
  ].map((scenario) => ({ ...scenario, server: engine }))
})
