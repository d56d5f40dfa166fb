import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { findShell } from './process/shell.ts'

const SCRIPT = fileURLToPath(new URL('./init.sh', import.meta.url))

/** Set by the script for the holdfast that it starts. */
const MARK = 'HOLDFAST_INIT'

/** What replaces a process by another program, keeping its number: Node 22.15 and newer. */
type Replace = (file: string, args: readonly string[], env: NodeJS.ProcessEnv) => void

/**
 * The first process of a container has to take notice of every orphan that ends there, and Node
 * waits for its own children only. So a shell takes the place of this process and starts holdfast
 * anew. Where that cannot be, this process goes on as it is.
 */
export function giveWayToInit(): void {
  const { execve } = process as { execve?: Replace }
  const shell = findShell()
  if (execve === undefined || shell === undefined) return
  const args = [...shell.flags, SCRIPT, process.execPath, ...process.execArgv]
  try {
    execve.call(process, shell.path, [shell.path, ...args, ...process.argv.slice(1)], process.env)
  } catch {
    // It may be forbidden; orphans are then left as they are.
  }
}

/** The environment as it was before the shell: that sets some variables, and may drop others. */
export function restoreEnvironment(env: NodeJS.ProcessEnv): void {
  delete env[MARK]
  let before: string[]
  try {
    before = readFileSync('/proc/1/environ', 'utf8').split('\0')
  } catch {
    return
  }
  const pairs = before.flatMap((one) => {
    const at = one.indexOf('=', 1)
    return at === -1 ? [] : [[one.slice(0, at), one.slice(at + 1)] as const]
  })
  if (pairs.length === 0) return
  for (const name of Object.keys(env)) delete env[name]
  for (const [name, value] of pairs) env[name] = value
}
