import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'rolldown'
import { expect } from 'vitest'
import { root } from './packed.ts'

export function hasCommit(commit: string): boolean {
  return spawnSync('git', ['cat-file', '-e', commit], { cwd: root }).status === 0
}

/**
 * Bundles a program of test/package/released with a release's source from the git history, as
 * `dist/program.mjs` in `folder`.
 */
export async function bundleWithRelease(
  commit: string,
  program: string,
  folder: string,
): Promise<void> {
  mkdirSync(folder, { recursive: true })
  const archive = join(folder, 'release.tar')
  execFileSync('git', ['archive', '--output', archive, commit, 'src', 'scripts'], { cwd: root })
  execFileSync('tar', ['-xf', archive], { cwd: folder })
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'), 'dir')
  const scripts = ['scripts/embed.mjs', 'scripts/build/embed.mjs']
  const embed = scripts.map((path) => join(folder, path)).find((path) => existsSync(path))
  if (embed) execFileSync(process.execPath, [embed], { cwd: folder })
  const alias = {
    'holdfast/schedule': join(folder, 'src/schedule/index.ts'),
    'holdfast/engine': join(folder, 'src/engines/kit/index.ts'),
    'holdfast/testing': join(folder, 'src/testing/index.ts'),
    holdfast: join(folder, 'src/index.ts'),
  }
  const { output } = await build({
    input: join(root, 'test/package/released', program),
    platform: 'node',
    // The project's settings would map `holdfast` to the current source.
    tsconfig: false,
    resolve: { alias },
    transform: { target: 'node20' },
    output: { file: join(folder, 'dist/program.mjs'), codeSplitting: false },
  })
  expect(output[0].moduleIds.filter((id) => id.startsWith(join(root, 'src')))).toEqual([])
}
