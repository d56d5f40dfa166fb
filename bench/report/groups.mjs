// The scenarios whose figures are compared with each other, in a table or a sentence.
import { QUEUE_ENGINES } from '../scenarios/queues.mjs'
import { SERVICE_ENGINES } from '../scenarios/service.mjs'

const engines = Object.keys(SERVICE_ENGINES)

export const SERVICE = engines.map((engine) => `${engine}-service`)

export const REDIS_DIRECT = ['redis-serial', 'redis-parallel']

export const DATABASE_THROUGHPUT = [
  ...engines.filter((engine) => engine !== 'redis').map((engine) => `${engine}-serial`),
  ...['postgres', 'mysql', 'mariadb'].map((engine) => `${engine}-parallel`),
]

export const QUEUES = QUEUE_ENGINES.map((engine) => `${engine}-queue`)

/** The results of a group must share their build, machine and options. Any other stands alone. */
export const GROUPS = [SERVICE, REDIS_DIRECT, DATABASE_THROUGHPUT, QUEUES]
