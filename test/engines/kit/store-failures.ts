import type { LogStore } from 'holdfast/engine'
import { storeContract, type TestContext } from 'holdfast/testing'

/** Runs the store contract, and returns the title and message of each failure on a line. */
export async function storeFailures(open: () => LogStore, timeoutMs?: number): Promise<string> {
  const tests = new Map<string, (context: TestContext) => Promise<void>>()
  storeContract({
    name: 'faulty',
    describe: (_, body) => body(),
    it: (title, body) => tests.set(title, body),
    open,
    timeoutMs,
  })
  const outcomes = [...tests].map(([title, body]) =>
    body({ skip() {} }).then(
      () => [],
      (error: Error) => [`${title}: ${error.message.split('\n')[0]}`],
    ),
  )
  return (await Promise.all(outcomes)).flat().join('\n')
}
