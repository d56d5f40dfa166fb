import { execFile } from 'node:child_process'
import { join } from 'node:path'

export interface WindowsProcess {
  readonly pid: number
  /** Windows keeps this after the parent has exited, even if another process gets that ID. */
  readonly parentPid: number
  /** In Unix milliseconds. */
  readonly createdAt: number
}

const TIMEOUT_MS = 30_000

/** Windows counts time from 1601. */
const EPOCH_OFFSET_MS = 11_644_473_600_000

const QUERY =
  'Get-CimInstance Win32_Process -Property ParentProcessId,ProcessId,CreationDate | ' +
  'Where-Object CreationDate | ForEach-Object { ' +
  "'{0} {1} {2}' -f $_.ParentProcessId, $_.ProcessId, $_.CreationDate.ToFileTime() }"

/** All processes, oldest first, or `undefined` if they cannot be listed. */
export async function listWindowsProcesses(): Promise<WindowsProcess[] | undefined> {
  const text = await runQuery()
  const table = [...(text ?? '').matchAll(/^(\d+) (\d+) (\d+)/gm)]
    .map(([, parentPid, pid, fileTime]) => ({
      pid: Number(pid),
      parentPid: Number(parentPid),
      createdAt: Number(fileTime) / 10_000 - EPOCH_OFFSET_MS,
    }))
    .sort((a, b) => a.createdAt - b.createdAt)
  return table.some(({ pid }) => pid === process.pid) ? table : undefined
}

/** Resolves to the output of PowerShell, or to `undefined` if it fails. */
async function runQuery(): Promise<string | undefined> {
  const system = join(process.env['SystemRoot'] ?? 'C:\\Windows', 'System32')
  const path = join(system, 'WindowsPowerShell/v1.0/powershell.exe')
  const args = ['-NoProfile', '-NonInteractive', '-Command', QUERY]
  // With the module path of PowerShell 7, Windows PowerShell cannot load its own modules.
  const variables = Object.entries(process.env).filter(([name]) => !/^PSModulePath$/i.test(name))
  const env = Object.fromEntries(variables)
  return await new Promise<string | undefined>((resolve) => {
    const options = { env, encoding: 'latin1', timeout: TIMEOUT_MS, windowsHide: true } as const
    execFile(path, args, options, (error, text) => resolve(error ? undefined : text)).stdin?.end()
  }).catch(() => undefined)
}
