import { describe, inject } from 'vitest'
import type { ServerName } from './servers.ts'

declare module 'vitest' {
  interface ProvidedContext {
    /** The Redis and Valkey versions that this project tests. */
    servers: ServerName[]
    /** The project repeats files of another project on further versions. */
    isVersionMatrix: boolean
  }
}

type Body = (server: ServerName) => void

/** Declares the same tests for every server version under test. */
export function describeServers(title: string, body: Body): void {
  describeOn(inject('servers'), title, body)
}

/** The same for the first and the last version only, for slow suites. */
export function describeTwoServers(title: string, body: Body): void {
  const ends = inject('servers').filter((_, at, all) => at === 0 || at === all.length - 1)
  describeOn(ends, title, body)
}

/** Declares the version-independent tests of such a file, which the version matrix leaves out. */
export function describeOnce(title: string, body: () => void): void {
  if (!inject('isVersionMatrix')) describe(title, body)
}

function describeOn(servers: readonly ServerName[], title: string, body: Body): void {
  for (const name of servers) describe(`${title} on ${name}`, { tags: [name] }, () => body(name))
}
