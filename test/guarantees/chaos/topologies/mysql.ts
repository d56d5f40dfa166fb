import type { StartTopology } from '../topology.ts'
import { startPair } from './mysql-servers.ts'

export const start: StartTopology = (random) =>
  startPair(random.pick(['mysql', 'mysql-8.0'] as const), random)
