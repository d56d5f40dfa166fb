import { engineContract } from 'holdfast/testing'
import { describe, it } from 'vitest'
import { memoryWorld } from './memory-world.ts'

engineContract({ records: true, describe, it, name: 'memory', start: memoryWorld })
