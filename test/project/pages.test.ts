import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, it } from 'vitest'

const root = fileURLToPath(new URL('../..', import.meta.url))
const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const matches = (page: string, pattern: RegExp): string[] =>
  [...read(page).matchAll(pattern)].map(([, match = '']) => match)
const linksOf = (page: string): string[] => matches(page, /\]\((?!\w+:|#)([^)#\s]+)/g)

const { files } = JSON.parse(read('package.json')) as { files: string[] }

describe.each(['README.md', 'README.zh-CN.md', 'CHANGELOG.md'])('%s', (page) => {
  it('links only to files in the npm package', () => {
    const broken = linksOf(page).filter((target) => !files.includes(target))
    expect(broken, 'write the path in backticks instead of a link').toEqual([])
  })

  it('names paths that exist in the repository', () => {
    const paths = matches(page, /`((?:docs|bench|examples)\/[^`]*)`/g)
    expect(paths.length).toBeGreaterThan(0)
    expect(paths.filter((path) => !existsSync(join(root, path)))).toEqual([])
  })
})

it('lists every page of the manual in docs/README.md', () => {
  const listed = linksOf('docs/README.md')
  const pages = ['guides', 'engines', 'reference'].flatMap((folder) =>
    readdirSync(join(root, 'docs', folder)).map((name) => `${folder}/${name}`),
  )
  expect(pages.filter((page) => !listed.includes(page))).toEqual([])
})
