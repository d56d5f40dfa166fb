// @module-tag redis
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { combinationsOf, exercises, rows } from '../../support/clients/matrix.ts'
import { LONG_TIMEOUTS, type Nodes, open, startNodes } from './support.ts'

let nodes: Nodes

beforeAll(async () => {
  nodes = await startNodes(3)
})
afterAll(async () => {
  await nodes?.stop()
})

describe.each(rows.filter(({ engine }) => engine === 'quorum').flatMap(combinationsOf))(
  '$primitive on $engine',
  ({ primitive }) => {
    it('is handed off and leaves no state behind', async () => {
      const exercise = exercises.get(primitive)
      expect(exercise).toBeDefined()
      const [a, b] = [await open(nodes, LONG_TIMEOUTS), await open(nodes, LONG_TIMEOUTS)]
      try {
        await exercise?.(a, b, `job of ${primitive}`)
      } finally {
        await a.close()
        await b.close()
      }
    })
  },
)
