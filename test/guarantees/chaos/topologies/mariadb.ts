import type { StartTopology } from '../topology.ts'
import { startPair } from './mysql-servers.ts'

export const start: StartTopology = (random) => startPair('mariadb', random)
