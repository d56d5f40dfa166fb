import { statSync } from 'node:fs'
import { loadBinding } from '../../../../src/engines/sqlite/driver/binding.ts'
import { SetClock } from '../clock-shim.ts'
import type { StartTopology } from '../topology.ts'

/** One file. Its processes share a machine, and therefore a wall clock. */
export const start: StartTopology = async (_random, folder) => {
  const file = `${folder}/locks.db`
  const url = `sqlite:${file}`
  return {
    description: 'one file',
    options: {},
    features: ['permits', 'records', 'fifo'],
    clients: ['url'],
    url,
    file,
    clock: new SetClock(folder, 'machine'),
    connect: async () => ({ url, links: [] }),
    repair: async () => {},
    measure: async () =>
      [file, `${file}-wal`].map((path) => ({
        what: 'file size',
        value: statSync(path, { throwIfNoEntry: false })?.size ?? 0,
        limit: 64 * 2 ** 20,
      })),
    async residue() {
      const connection = loadBinding()(file)
      const result = JSON.stringify(connection.prepare('PRAGMA integrity_check').all())
      connection.close()
      return result.includes('"ok"') ? [] : [`damaged file: ${result}`]
    },
    stop: async () => {},
  }
}
