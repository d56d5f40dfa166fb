import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { systemArchive } from '../../scripts/servers/debian.mjs'
import { root, run } from '../support/package/packed.ts'
import { declaredServer } from '../support/servers/declared.ts'
import { tagsIn } from './tags.ts'
import { groupsOf } from './tiers.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-runner-'))

afterAll(() => rmSync(folder, { recursive: true, force: true }))

const filesOf = (tier: string) =>
  groupsOf(tier)
    .filter(({ name }) => name !== 'versions')
    .flatMap(({ files }) => files)

describe('every test file', () => {
  const lines = (...args: string[]) => run('git', args, root).trim().split('\n').sort()
  const listed = lines('ls-files', '-co', '--exclude-standard', '*.test.ts')

  it('belongs to either npm test or npm run test:all', () => {
    expect([...filesOf('main'), ...filesOf('all')].sort()).toEqual(listed)
  })

  it('belongs to npm test or is slow, if it is in src', () => {
    const isUnit = (file: string) => file.startsWith('src/')
    const files = [...filesOf('main'), ...filesOf('slow')]
    expect(files.filter(isUnit).sort()).toEqual(listed.filter(isUnit))
  })

  it('counts for coverage if it belongs to npm test', () => {
    expect(filesOf('coverage')).toEqual(expect.arrayContaining(filesOf('main')))
  })

  it('runs once in .ci/run, unless it has the tag "full"', () => {
    // Vitest would take the plain text for a tag of this file, and skip it.
    const tag = '^// @module[-]tag full$'
    const tagged = lines('grep', '-l', '--untracked', tag, '--', '*.test.ts')
    expect([...filesOf('coverage'), ...filesOf('ci'), ...tagged].sort()).toEqual(listed)
  })
})

it('keeps the real engines, competing processes and holdfast run in npm test', () => {
  const contracts = ['redis', 'postgres', 'sqlite'].map((name) => `engines/contract/${name}`)
  const files = [...contracts, 'engines/redis/foreign-locks', 'cli/run']
  expect(filesOf('main')).toEqual(
    expect.arrayContaining(files.map((file) => `test/${file}.test.ts`)),
  )
})

it('adds the slow files to npm test only with --coverage', () => {
  const list = (...args: string[]) => {
    const command = ['scripts/vitest.mjs', 'HOLDFAST_TEST_TIER=main', 'list', '--filesOnly']
    return run(process.execPath, [...command, ...args], root)
      .match(/\S+\.test\.ts$/gm)
      ?.sort()
  }
  expect(list()).toEqual(filesOf('main').sort())
  expect(list('--coverage')).toEqual(filesOf('coverage').sort())
})

it('repeats only the suites of describeServers on further versions', () => {
  const files = groupsOf('all').find(({ name }) => name === 'versions')?.files ?? []
  expect(files).not.toEqual([])
  const hasPlainTest = (file: string) =>
    /^(it|describe)[.(]/m.test(readFileSync(join(root, file), 'utf8'))
  expect(files.filter(hasPlainTest), 'put their other tests into describeOnce').toEqual([])
})

it('prepares for a test with the tag "full" only in a tier that runs it', () => {
  const file = join(root, 'test/engines/contract/mongodb.test.ts')
  expect(tagsIn(file, 'all')).toEqual(expect.arrayContaining(['mongodb', 'mongodb-5.0']))
  expect(tagsIn(file, 'ci')).toContain('mongodb')
  expect(tagsIn(file, 'ci')).not.toContain('mongodb-5.0')
})

it('refuses a server that the test file did not declare', async () => {
  await expect(declaredServer('postgresql')).rejects.toThrow('Add the tag "postgresql"')
})

it.each([
  ['passes locally', {}, 0],
  ['fails in CI', { CI: 'true' }, 1],
])('names the suites of a missing server and %s', (_, variables, status) => {
  // With an empty PATH there is neither a server nor a package manager to download one.
  const env = { PATH: folder, HOLDFAST_SERVERS_DIR: folder, NO_COLOR: '1', ...variables }
  const args = ['node_modules/vitest/vitest.mjs', 'run', 'test/engines/quorum/matrix.test.ts']
  const result = spawnSync(process.execPath, args, { cwd: root, env, encoding: 'utf8' })
  expect(result.stdout).toMatch(
    /NOT RUN: tests tagged "redis".*\nTo run them: .*install redis.*\n {2}test\/engines\/quorum\/matrix/,
  )
  expect(result.status).toBe(status)
})

describe('the package archive', () => {
  function archiveOf(files: Record<string, string>) {
    const system = mkdtempSync(join(folder, 'system-'))
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(system, path)), { recursive: true })
      writeFileSync(join(system, path), text)
    }
    return systemArchive(system)
  }

  it('is found on Ubuntu beside a third-party repository', () => {
    const archive = archiveOf({
      'etc/os-release': 'VERSION_CODENAME=noble\nID=ubuntu\nID_LIKE=debian\n',
      'etc/apt/sources.list.d/browser.list': 'deb [arch=amd64] http://other.invalid stable main\n',
      'etc/apt/sources.list.d/ubuntu.sources': [
        'Types: deb',
        'URIs: http://mirror.invalid/ubuntu-ports/',
        'Suites: noble noble-updates',
        'Components: main universe',
        'Signed-By: /usr/share/keyrings/ubuntu-archive-keyring.gpg',
      ].join('\n'),
    })
    expect(archive).toMatchObject({
      distribution: 'ubuntu',
      codename: 'noble',
      uri: 'http://mirror.invalid/ubuntu-ports/',
    })
  })

  it("uses the distribution's keyring for a one-line source", () => {
    const { keyring } = archiveOf({
      'etc/os-release': 'VERSION_CODENAME=jammy\nID=ubuntu\n',
      'etc/apt/sources.list': '# comment\ndeb http://mirror.invalid/ubuntu/ jammy main\n',
      'usr/share/keyrings/ubuntu-archive-keyring.gpg': '',
    })
    expect(keyring).toMatch(/ubuntu-archive-keyring\.gpg$/)
  })

  it('is not looked for on other distributions', () => {
    expect(() => archiveOf({ 'etc/os-release': 'ID=fedora\n' })).toThrow('needs Debian or Ubuntu')
  })
})
