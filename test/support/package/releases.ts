import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'

/** The released commits, oldest first. Three of them had the version 0.1.0. */
export const RELEASES = {
  '0.1.0 (first)': '9df1a39308a64988b5bd1d676d1d7b35455fcede',
  '0.1.0 (second)': 'a5474c3b657015492ee20325fe257d0d5b3005f9',
  '0.1.0': '3bfbf0cfa85a8e67379179b37393e75259361f6c',
  '0.2.0': 'dc967b813d34454e47a7456ce3e5912b281f59ae',
  '0.3.0': 'c129c2a4e62241b568d4f8fb5ce9912294f54075',
  '0.4.0': '55e63a8ef6374616a76da9bf2067a8d8d6878145',
  '0.5.0': '0e16031f90854489a937e6b885e61fecdd1884ab',
  '0.6.0': '79308d87712bcd6d8c7bcf6cefc4c6120a994a87',
  '0.7.0': 'f2a89f56d85f4b6388b9f7803ae401769faf3c22',
  '0.8.0': 'e4f19ab6928d7c66aa3f64dd53fb0efc6e283923',
  '0.9.0': 'f51801836f8276265f7a366e533941dcb08f3feb',
  '0.10.0': 'abdc1f7ca2ff38e6f2420d33c8cbf0f41cde9efa',
  '0.11.0': '99f9fc76fbaf02a9cd8d62f5382966d3ddbc77ec',
  '0.12.0': '5ece8526042a3994e0c1067070532fc2dc770bd0',
} as const

export type Release = keyof typeof RELEASES

const VERSIONS = Object.keys(RELEASES) as Release[]

/** The only release that may run beside the current code. Older ones only write data for tests. */
export const NEWEST_RELEASE = VERSIONS.at(-1) as Release

/** `first` and every later release, oldest first. */
export function releasesFrom(first: Release): Release[] {
  return VERSIONS.slice(VERSIONS.indexOf(first))
}

/** Throws unless the clone has every released commit. The tag `releases` requires that. */
export function requireReleases(): void {
  const cwd = fileURLToPath(new URL('../../..', import.meta.url))
  for (const [version, commit] of Object.entries(RELEASES)) {
    if (spawnSync('git', ['cat-file', '-e', commit], { cwd }).status === 0) continue
    throw new Error(`the git history lacks version ${version} (${commit})`)
  }
}
