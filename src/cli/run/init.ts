import { readProcFile } from '../../system/proc.ts'
import { cliFile } from '../common/files.ts'
import { findShell } from './process/shell.ts'

const SCRIPT = cliFile('run/init.sh')

/** Set by init.sh for the holdfast process that it starts. */
const INIT_VARIABLE = 'HOLDFAST_INIT'

/**
 * PID 1 of a container must reap orphans, but Node reaps only its own children. This replaces the
 * process with init.sh, which starts holdfast again as its child. Returns if that is not possible.
 */
export function execInit(): void {
  const shell = findShell()
  if (shell === undefined) return
  const args = [...shell.flags, SCRIPT, process.execPath, ...process.execArgv]
  try {
    process.execve?.(shell.path, [shell.path, ...args, ...process.argv.slice(1)], process.env)
  } catch {
    // execve may be denied. Continue without reaping orphans.
  }
}

/** Restores the container's original environment, because the shell adds and drops variables. */
export function restoreEnvironment(env: NodeJS.ProcessEnv): void {
  delete env[INIT_VARIABLE]
  const original = readProcFile('1/environ', 'utf8')?.split('\0') ?? []
  const pairs = original.flatMap((entry) => {
    const index = entry.indexOf('=', 1)
    return index === -1 ? [] : [[entry.slice(0, index), entry.slice(index + 1)] as const]
  })
  if (pairs.length === 0) return
  for (const name of Object.keys(env)) delete env[name]
  for (const [name, value] of pairs) env[name] = value
}
