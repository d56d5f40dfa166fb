// Keeps several locks busy, and logs the start and end of each hold to a file.
import { appendFileSync, statSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'

export async function traffic(
  url: string,
  log: string,
  signal: AbortSignal,
  onHeld: (name: string) => void,
): Promise<void> {
  const options = { ttlMs: 60_000, commandTimeoutMs: 30_000, requestTimeoutMs: 60_000 }
  // Every process derives the same new name from the log, so they race to create its row.
  const newName = (): string => `order:${Math.floor(statSync(log).size / 500)}`
  // A batch creates its rows beforehand, so the new names get an instance that sends lone calls.
  await using lone = await connect(url, options)
  await using shared = await connect(url, options)
  const locks = [
    () => shared.mutex('mutex'),
    () => shared.semaphore('semaphore', { capacity: 1 }),
    () => lone.mutex(newName()),
  ]
  const workers = locks.map(async (nextLock) => {
    while (!signal.aborted) {
      await nextLock().run(async ({ name, fence }) => {
        appendFileSync(log, `${name} ${fence}\n`)
        await sleep(2)
        appendFileSync(log, `${name} ${fence}\n`)
        onHeld(name)
      })
    }
  })
  await Promise.all(workers)
}
