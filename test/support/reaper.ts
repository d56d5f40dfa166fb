import { type ChildProcess, spawn } from 'node:child_process'
import type { Socket } from 'node:net'

/**
 * Kills this process's children when it exits, even by SIGKILL. A detached shell reads the PIDs
 * from a pipe and cleans up when the pipe closes.
 */
export interface Reaper {
  watchProcess(process: ChildProcess): void
  /** Removes a temporary folder too, and what is mounted in it. */
  watchFolder(path: string): void
}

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

let child: ChildProcess | undefined

function send(line: string): void {
  child ??= start()
  child.stdin?.write(`${line}\n`)
}

function start(): ChildProcess {
  const shell = spawn('/bin/sh', ['-c', SCRIPT], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  })
  shell.unref()
  // A pipe to a child is a socket, whatever its declared type says.
  const input = shell.stdin as Socket | null
  input?.unref()
  input?.on('error', () => {})
  return shell
}

export const reaper: Reaper = {
  watchProcess(process) {
    if (process.pid === undefined) return
    send(`watch ${process.pid}`)
    // The pid can be reused as soon as the process has exited.
    process.once('exit', () => send(`forget ${process.pid}`))
  },
  watchFolder: (path) => send(`folder ${path}`),
}
