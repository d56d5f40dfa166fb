import { engineContract } from 'holdfast/testing'
import { describe, it } from 'vitest'
import { sqliteWorld } from './sqlite-world.ts'

engineContract({ records: true, describe, it: it.concurrent, name: 'sqlite', start: sqliteWorld })
