import { engineContract } from 'holdfast/testing'
import { describe, it } from 'vitest'
import { KIT_GUARANTEES } from '../../../src/engines/shared/guarantees.ts'
import { kitWorld } from '../kit/array-store.ts'

engineContract({
  records: true,
  guarantees: KIT_GUARANTEES,
  describe,
  it,
  name: 'the engine kit',
  start: kitWorld,
})
