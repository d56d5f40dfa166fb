import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { cpSync, existsSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { cacheFolder } from '../../scripts/servers.mjs'

/** Whether a program is among those of this machine. */
export function isInstalled(program: string): boolean {
  const folders = (process.env['PATH'] ?? '').split(delimiter)
  return folders.some((folder) => folder !== '' && existsSync(join(folder, program)))
}

/** The Debian packages that each program comes in. */
const PACKAGES = {
  cron: ['cron'],
  zsh: ['zsh', 'zsh-common'],
  fish: ['fish', 'fish-common', 'libpcre2-32-0'],
}

/**
 * Downloads Debian packages and unpacks them into a folder of the cache, which it gives. Nothing is
 * installed: that would start services, and change the machine that runs the tests.
 */
export function unpacked(program: keyof typeof PACKAGES): string {
  const packages = PACKAGES[program]
  const folder = join(cacheFolder(), `debian-${program}`)
  if (existsSync(folder)) return folder
  const fresh = `${folder}.${randomUUID()}`
  mkdirSync(fresh, { recursive: true })
  const apt = (...args: string[]): void => {
    execFileSync('apt-get', ['-q', ...args], { cwd: fresh, stdio: 'ignore' })
  }
  try {
    try {
      apt('download', ...packages)
    } catch {
      apt('update')
      apt('download', ...packages)
    }
    for (const name of readdirSync(fresh).filter((file) => file.endsWith('.deb'))) {
      execFileSync('dpkg-deb', ['--extract', join(fresh, name), fresh])
    }
    // Some lay programs into /bin, which is a link to /usr/bin.
    const bin = join(fresh, 'bin')
    if (existsSync(bin)) cpSync(bin, join(fresh, 'usr/bin'), { recursive: true })
    renameSync(fresh, folder)
  } catch (error) {
    // Somebody else was faster, or there is nothing to be had.
    if (!existsSync(folder)) throw error
  } finally {
    rmSync(fresh, { recursive: true, force: true })
  }
  return folder
}

/** The words of a shell that run what follows them where an unpacked package is in its place. */
export function commandPrefix(folder: string): string {
  const mount = `mount -t overlay -o "lowerdir=${folder}/usr:/usr" overlay /usr`
  return `unshare --mount sh -c '${mount} && exec "$@"' sh`
}
