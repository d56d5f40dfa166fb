import { join } from 'node:path'

/** Where locks are kept for all users of the machine. */
export function machinePath(
  platform: string = process.platform,
  env: Readonly<Record<string, string | undefined>> = process.env,
): string {
  const tail = ['holdfast', 'locks.db'] as const
  if (platform === 'win32') return join(env['ProgramData'] ?? 'C:\\ProgramData', ...tail)
  return join(platform === 'darwin' ? '/Library/Application Support' : '/var/lib', ...tail)
}
