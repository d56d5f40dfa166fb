/** Loads every topology, workload, fault and checker, so that adding one is adding a file. */
import { readdirSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import type { Fault, Faults } from './fault.ts'
import type { StartTopology } from './topology.ts'
import type { Checker } from './violation.ts'
import type { Workload } from './workload.ts'

/** The export `name` of each file in the folder that has one, by file name. */
async function load<T>(folder: string, name: string): Promise<Map<string, T>> {
  const path = fileURLToPath(new URL(folder, import.meta.url))
  const found = new Map<string, T>()
  for (const file of readdirSync(path).sort()) {
    if (file.endsWith('.test.ts')) continue
    const module = (await import(/* @vite-ignore */ `${path}/${file}`)) as Record<string, T>
    if (module[name] !== undefined) found.set(file.replace(/\.ts$/, ''), module[name])
  }
  return found
}

export const topologies = await load<StartTopology>('topologies', 'start')
export const workloads = await load<Workload>('workloads', 'workload')
export const checkers = await load<Checker>('checkers', 'check')
export const faults = new Map<string, Fault>(
  [...(await load<Faults>('faults', 'faults')).values()].flatMap((each) => Object.entries(each)),
)
