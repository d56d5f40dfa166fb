import { type ChildProcess, spawn } from 'node:child_process'
import type { Socket } from 'node:net'

/**
 * Ends what this process started when this process itself ends, in whatever way, SIGKILL included:
 * a small shell in a session of its own reads what to look after, and its input ends with us.
 */
export interface Reaper {
  watchProcess(process: ChildProcess): void
  /** Removes a temporary folder too, and what is mounted in it. */
  watchFolder(path: string): void
}

// Process ids and folders are kept apart by line, since a folder's name may hold spaces.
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

function tell(line: string): void {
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
    tell(`watch ${process.pid}`)
    // The pid can be reused as soon as the process has exited.
    process.once('exit', () => tell(`forget ${process.pid}`))
  },
  watchFolder: (path) => tell(`folder ${path}`),
}
