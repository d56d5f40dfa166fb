// @module-tag releases
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { root, run } from '../support/package/packed.ts'
import { NEWEST_RELEASE, RELEASES } from '../support/package/releases.ts'

/** The upgrade guide has a step for these. */
const REMOVED = ['oncePer', 'OncePerOutcome']

function exportsOf(report: string): string[] {
  return report.match(/(?<=^export (abstract )?(class|const|function|interface|type) )\w+/gm) ?? []
}

// api-reports.test.ts checks the current reports.
it(`keeps every export of version ${NEWEST_RELEASE} that was not deprecated`, () => {
  const git = (...args: string[]): string => run('git', args, root).trim()
  const commit = RELEASES[NEWEST_RELEASE]
  for (const path of git('ls-tree', '--name-only', commit, 'docs/api/').split('\n')) {
    const released = exportsOf(
      git('show', `${commit}:${path}`).replace(/^\/\/.*@deprecated.*\n.*/gm, ''),
    ).filter((name) => !REMOVED.includes(name))
    const current = exportsOf(readFileSync(join(root, path), 'utf8'))
    expect(released, path).not.toEqual([])
    expect(current, path).toEqual(expect.arrayContaining(released))
  }
})
