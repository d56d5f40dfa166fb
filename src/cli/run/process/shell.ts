import type { ChildProcess } from 'node:child_process'
import { existsSync } from 'node:fs'
import type { Socket } from 'node:net'

/** Bash is preferred because the watchdog needs `read -t`, which some shells lack. */
const SHELLS = ['/bin/bash', '/usr/bin/bash', '/usr/local/bin/bash', '/bin/sh', '/usr/bin/sh']

export interface Shell {
  readonly path: string
  readonly flags: readonly string[]
}

export function findShell(): Shell | undefined {
  const path = SHELLS.find((candidate) => existsSync(candidate))
  if (path === undefined) return undefined
  // If stdin is a socket, bash assumes a remote login and would read ~/.bashrc.
  return { path, flags: path.endsWith('bash') ? ['--norc', '--noprofile'] : [] }
}

/** Prevents a helper shell from keeping holdfast running or crashing it with an error event. */
export function unrefShell(shell: ChildProcess): void {
  shell.unref()
  // A child's stdin is a socket on Node, but not on Bun.
  ;(shell.stdin as Partial<Socket> | null)?.unref?.()
  for (const emitter of [shell, shell.stdin]) emitter?.on('error', () => {})
}
