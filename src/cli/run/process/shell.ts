import { existsSync } from 'node:fs'

/** Bash first: it can wait for a line with a time limit, which some other shells cannot. */
const SHELLS = ['/bin/bash', '/usr/bin/bash', '/usr/local/bin/bash', '/bin/sh', '/usr/bin/sh']

/** A shell and what has to stand in front of the file that it is to run. */
export interface Shell {
  readonly path: string
  readonly flags: readonly string[]
}

/** A shell of this machine; `undefined` where there is none. */
export function findShell(): Shell | undefined {
  const path = SHELLS.find((one) => existsSync(one))
  if (path === undefined) return undefined
  // Bash takes a socket for the input of a remote shell, and would read the user's settings.
  return { path, flags: path.endsWith('bash') ? ['--norc', '--noprofile'] : [] }
}
