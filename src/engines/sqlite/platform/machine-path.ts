import { join } from 'node:path'

/** The machine-wide database that `sqlite://machine` refers to. */
export function machinePath(
  platform: string = process.platform,
  env: Readonly<Record<string, string | undefined>> = process.env,
): string {
  const tail = ['holdfast', 'locks.db'] as const
  if (platform === 'win32') return join(env['ProgramData'] ?? 'C:\\ProgramData', ...tail)
  return join(platform === 'darwin' ? '/Library/Application Support' : '/var/lib', ...tail)
}
