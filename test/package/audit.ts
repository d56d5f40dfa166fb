import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { cleanEnvironment } from '../support/package/packed.ts'

export type Library = readonly [name: string, version: string]

interface Report {
  readonly message?: string
  readonly vulnerabilities?: Record<string, { via: (string | { title: string; url: string })[] }>
}

/** A release with well-known advisories. It is audited, but never installed. */
export const KNOWN_VULNERABLE: Library = ['minimist', '0.0.8']

/**
 * Runs `npm audit` on exactly these versions, and returns one line for each advisory. Rejects if
 * the audit did not run. `flags` are passed to npm.
 */
export async function advisories(
  libraries: readonly Library[],
  flags: readonly string[] = [],
): Promise<string[]> {
  const folder = await mkdtemp(join(tmpdir(), 'holdfast-audit-'))
  try {
    await writeProject(folder, [KNOWN_VULNERABLE, ...libraries])
    const { message, vulnerabilities } = await audit(folder, flags)
    if (vulnerabilities === undefined) throw new Error(`npm audit did not run: ${message}`)
    // Some mirrors reply to every audit with an empty list.
    if (!(KNOWN_VULNERABLE[0] in vulnerabilities)) {
      throw new Error(`npm audit did not run: it found nothing in ${KNOWN_VULNERABLE.join('@')}`)
    }
    return Object.entries(vulnerabilities)
      .filter(([name]) => libraries.some(([library]) => library === name))
      .flatMap(([name, { via }]) =>
        via.map((one) => `${name}: ${typeof one === 'string' ? one : `${one.title} ${one.url}`}`),
      )
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** Aliases allow two versions of one library. */
async function writeProject(folder: string, libraries: readonly Library[]): Promise<void> {
  const dependencies: Record<string, string> = {}
  const packages: Record<string, object> = { '': { dependencies } }
  for (const [index, [name, version]] of libraries.entries()) {
    dependencies[`library-${index}`] = `npm:${name}@${version}`
    packages[`node_modules/library-${index}`] = { name, version }
  }
  const lock = { lockfileVersion: 3, packages }
  await writeFile(join(folder, 'package.json'), JSON.stringify({ dependencies }))
  await writeFile(join(folder, 'package-lock.json'), JSON.stringify(lock))
}

function audit(cwd: string, flags: readonly string[]): Promise<Report> {
  const options = { cwd, env: cleanEnvironment('npm'), timeout: 60_000 }
  return new Promise((resolve) => {
    // npm exits with 1 both for a vulnerability and for a failure.
    execFile('npm', ['audit', '--json', ...flags], options, (error, stdout) => {
      try {
        resolve(JSON.parse(stdout) as Report)
      } catch {
        resolve({ message: error?.message ?? stdout })
      }
    })
  })
}
