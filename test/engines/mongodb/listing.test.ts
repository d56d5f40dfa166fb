// @module-tag mongodb
import { listingTests } from '../kit/listing.ts'
import { LOCKS, newClient, sharedServer } from './support.ts'

const server = sharedServer()

listingTests(async () => {
  const url = server.newUrl()
  const db = newClient(url).db()
  const locks = db.collection<{ _id: string; expiresAt: Date; listed: Record<string, Date> }>(LOCKS)
  const examined = async (): Promise<number> => {
    const { scanned, scannedObjects } = (await db.admin().serverStatus())['metrics'].queryExecutor
    return scanned + scannedObjects
  }
  let copies = 0
  return {
    url,
    async copy(from, to, isRecent) {
      const original = (await locks.findOne({ _id: from }))!
      const listed = { ...original.listed, lock: isRecent ? original.expiresAt : new Date(0) }
      // Among equal dates, the server could seek to a name.
      const later = (ms: number): Record<string, Date> =>
        Object.fromEntries(Object.entries(listed).map(([key, at]) => [key, new Date(+at + ms)]))
      await locks.insertMany(to.map((_id) => ({ ...original, _id, listed: later(++copies) })))
    },
    async examinedBy(work) {
      const before = await examined()
      await work()
      return (await examined()) - before
    },
    async dropIndexes() {
      await locks.dropIndexes()
    },
  }
})
