import { afterAll, afterEach, beforeAll, beforeEach } from 'vitest'
import { argumentClauses } from './clauses/arguments.ts'
import { callbackClauses } from './clauses/callbacks.ts'
import { interfaceClauses } from './clauses/interfaces.ts'
import { orderClauses } from './clauses/order.ts'
import { queryClauses } from './clauses/query.ts'
import { signalClauses } from './clauses/signal.ts'
import { stealClauses } from './clauses/steal.ts'
import { type Backend, Page } from './helpers.ts'

/** The clauses of https://w3c.github.io/web-locks/, between managers of several processes. */
export function webLocksSpecification(start: () => Promise<Backend>): void {
  let backend: Backend
  let page: Page

  beforeAll(async () => {
    backend = await start()
  })

  beforeEach(() => {
    page = new Page(backend)
  })

  afterEach(async () => {
    await page.close()
  })

  afterAll(async () => {
    await backend.stop()
  })

  const current = () => page
  argumentClauses(current)
  callbackClauses(current)
  interfaceClauses(current)
  orderClauses(current)
  signalClauses(current)
  stealClauses(current)
  queryClauses(current)
}
