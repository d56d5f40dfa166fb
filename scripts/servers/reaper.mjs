// @ts-check
import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** @import { ChildProcess } from 'node:child_process' */

// One entry per line, since a folder's name may contain spaces.
const SCRIPT = `
pids=' '
folders=''
while read -r what value; do
  case $what in
    watch) pids="$pids$value " ;;
    forget) pids=$(printf '%s' "$pids" | sed "s/ $value / /") ;;
    folder) folders="$folders$value
" ;;
  esac
done
for pid in $pids; do kill -KILL "$pid" 2>/dev/null; done
printf '%s' "$folders" | while read -r folder; do
  for inner in "$folder"/*; do
    [ -d "$inner" ] && [ ! -L "$inner" ] && umount -l "$inner" 2>/dev/null
  done
  rm -rf "$folder"
done
`

/** @type {ChildProcess | undefined} */
let child

/** @param {string} line */
function send(line) {
  // Windows has no `/bin/sh`, and libuv's job object already ends the children with this process.
  if (process.platform === 'win32') return
  child ??= start()
  child.stdin?.write(`${line}\n`)
}

/** @type {string[]} */
const folders = []

/** @param {string} path */
function removeAtExit(path) {
  if (folders.push(path) > 1) return
  process.once('exit', () => {
    for (const folder of folders) {
      try {
        rmSync(folder, { recursive: true, force: true })
      } catch {
        // Windows cannot delete a file that is still open, which must not fail the run.
      }
    }
  })
}

function start() {
  const shell = spawn('/bin/sh', ['-c', SCRIPT], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  })
  shell.unref()
  // A pipe to a child is a socket, whatever its declared type says.
  const input = /** @type {import('node:net').Socket | null} */ (shell.stdin)
  input?.unref()
  input?.on('error', () => {})
  return shell
}

/**
 * Kills this process's children when it exits, even by SIGKILL. A detached shell reads the PIDs
 * from a pipe and cleans up when the pipe closes.
 */
export const reaper = {
  /** @param {ChildProcess} process */
  watchProcess(process) {
    if (process.pid === undefined) return
    send(`watch ${process.pid}`)
    // The pid can be reused as soon as the process has exited.
    process.once('exit', () => send(`forget ${process.pid}`))
  },
  /**
   * Removes a temporary folder too, and what is mounted in it.
   * @param {string} path
   */
  watchFolder(path) {
    send(`folder ${path}`)
    if (process.platform === 'win32') removeAtExit(path)
  },
}

/**
 * Creates a folder that is removed at the latest when this process exits.
 * @param {string} prefix
 */
export function temporaryFolder(prefix, parent = tmpdir()) {
  const folder = mkdtempSync(join(parent, prefix))
  reaper.watchFolder(folder)
  return folder
}
