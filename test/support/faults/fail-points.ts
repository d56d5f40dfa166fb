import type { Document } from 'mongodb'
import { armFault } from './armed.ts'

/** A connection to the `admin` database of one MongoDB server. */
interface Admin {
  command(command: Document): Promise<Document>
}

export interface FailPoint {
  /** Waits until one of the servers has entered it. A test must call this. */
  entered(): Promise<void>
  disable(): Promise<void>
}

/** Turns a MongoDB fail point on, on each of the servers. */
export async function enableFailPoint(servers: readonly Admin[], name: string): Promise<FailPoint> {
  const fire = armFault(`the fail point ${name}`)
  const setMode = (mode: 'alwaysOn' | 'off'): Promise<Document[]> =>
    Promise.all(servers.map((server) => server.command({ configureFailPoint: name, mode })))
  const before = await setMode('alwaysOn')
  return {
    async entered() {
      const waits = servers.map((server, at) => {
        const timesEntered = Number(before[at]?.['count']) + 1
        return server.command({ waitForFailPoint: name, timesEntered, maxTimeMS: 20_000 })
      })
      await Promise.any(waits)
      fire()
    },
    async disable() {
      await setMode('off')
    },
  }
}
