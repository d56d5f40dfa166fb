import { connect, type Holdfast } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { expect, it, onTestFinished } from 'vitest'
import { until } from '../../support/until.ts'

export interface ListedDatabase {
  readonly url: string
  /** Copies a stored log to other names. Their `lock` listing has ended, unless `isRecent`. */
  readonly copy: (from: string, to: readonly string[], isRecent?: boolean) => Promise<void>
  /** How many rows, documents and index entries the server examines during `work`. */
  readonly examinedBy: (work: () => Promise<unknown>) => Promise<number>
  /** Drops the indexes of the listings. */
  readonly dropIndexes: () => Promise<void>
}

const numbered = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, index) => `${prefix}${String(index).padStart(5, '0')}`)

async function open(url: string, namespace?: string): Promise<Holdfast> {
  const holdfast = await connect(url, { namespace, commandTimeoutMs: 20_000 })
  onTestFinished(() => holdfast.close())
  return holdfast
}

async function namesOf(holdfast: Holdfast, limit?: number): Promise<string[]> {
  const names: string[] = []
  for await (const name of holdfast.names({ limit })) names.push(name)
  return names
}

/** Starts a `once` call that runs until the test ends. */
async function startOnce(holdfast: Holdfast, key: string): Promise<void> {
  const [started, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const call = holdfast.once(key, () => {
    started.resolve()
    return ended.promise
  })
  onTestFinished(async () => {
    ended.resolve()
    await call
  })
  await started.promise
}

async function storeJob(holdfast: Holdfast, name: string): Promise<void> {
  const job = schedule(holdfast, name, { cron: '0 0 1 1 *' }, () => {})
  await until(async () => (await holdfast.jobs()).length === 1, { what: 'the history' })
  await job.stop()
}

/** What reports cost on the server of a kit engine. */
export function listingTests(newDatabase: () => Promise<ListedDatabase>): void {
  it.each([undefined, 'shop'])('examines no result for a report, in namespace %s', async (ns) => {
    const { url, copy, examinedBy } = await newDatabase()
    const stored = (name: string): string => (ns ? `~holdfast-ns:${ns}:${name}` : name)
    const holdfast = await open(url, ns)
    await holdfast.once('first', () => 1)
    await storeJob(holdfast, 'report')
    await startOnce(holdfast, 'running')
    // With this many listed names, a planner expects to fill a page soonest in name order.
    await copy(stored('first'), numbered(stored('recent:'), 1200), true)
    await copy(stored('report'), numbered(stored('tenant:'), 1200))
    const reports = async (): Promise<void> => {
      const { locks, jobs } = await holdfast.status()
      expect(locks.map(({ name }) => name)).toEqual(['running'])
      expect(jobs).toHaveLength(1201)
      expect(await namesOf(holdfast)).toEqual(['running'])
    }
    const without = await examinedBy(reports)
    await copy(stored('first'), numbered(stored('order:'), 3000))
    // The margin is for renewals and for the server's own statistics.
    expect(await examinedBy(reports)).toBeLessThan(without + 500)
  })

  it('examines no more for a prefix, a namespace or a page as jobs are added', async () => {
    const { url, copy, examinedBy } = await newDatabase()
    const [holdfast, empty] = [await open(url), await open(url, 'empty')]
    await storeJob(holdfast, 'report')
    const reports = async (): Promise<void> => {
      expect((await holdfast.status({ prefix: 'report' })).jobs).toHaveLength(1)
      expect((await empty.status()).jobs).toEqual([])
    }
    // A full listing is linear if the cost of a page is constant.
    const twoPages = async (): Promise<void> => {
      const { cursor } = await holdfast.list()
      expect((await holdfast.list({ cursor })).cursor).toMatch(/^tenant:/)
    }
    await copy('report', numbered('tenant:a', 3600), true)
    const [forReports, forPages] = [await examinedBy(reports), await examinedBy(twoPages)]
    await copy('report', numbered('tenant:b', 1500), true)
    expect.soft(await examinedBy(reports)).toBeLessThan(forReports + 500)
    expect(await examinedBy(twoPages)).toBeLessThan(forPages + 500)
  })

  it('lists the jobs on both sides of many results', async () => {
    const { url, copy } = await newDatabase()
    const holdfast = await open(url)
    await holdfast.once('first', () => 1)
    await storeJob(holdfast, 'report')
    const jobs = [...numbered('x:a:', 20), ...numbered('x:c:', 20)]
    await copy('report', [...jobs, ...numbered('tenant:', 3600)])
    await copy('first', numbered('x:b:', 1500))
    const listed = await holdfast.jobs({ prefix: 'x:' })
    expect(listed.map(({ name }) => name)).toEqual(jobs)
  })

  it('lists locks without the indexes', async () => {
    const { url, dropIndexes } = await newDatabase()
    const holdfast = await open(url)
    await startOnce(holdfast, 'running')
    await dropIndexes()
    expect(await holdfast.status()).toMatchObject({ locks: [{ name: 'running' }], problems: [] })
  })

  it('pages through names that differ only after 1,024 bytes', async () => {
    const holdfast = await open((await newDatabase()).url, 'shop')
    const names = ['d', 'b', 'e', 'a', 'c'].map((end) => end.padStart(1024, 'x'))
    // The TTLs put the index in another order than the names.
    for (const [index, name] of names.entries()) {
      await holdfast.mutex(name, { ttlMs: 60_000 + index * 5000 }).acquire()
    }
    expect(await namesOf(holdfast, 2)).toEqual(names.toSorted())
  })
}
