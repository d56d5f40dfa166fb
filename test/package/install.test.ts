// @module-tag posix
// `.ci/run` repeats this file with other versions of Node.js and npm on PATH.
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import { describe, expect, it, onTestFinished } from 'vitest'
import { findFiles } from '../../scripts/build/find-files.mjs'
import { codeOf, edit } from '../support/docs/blocks.mjs'
import { cleanEnvironment, manifest, root, run } from '../support/package/packed.ts'
import { startServer } from '../support/servers/servers.ts'

const PROJECT = {
  '.gitignore': 'node_modules\n*.tgz\n',
  'package.json': '{ "name": "shop", "private": true }\n',
  'app.mjs': `import { connect } from 'holdfast'
const holdfast = await connect('memory:')
console.log(await holdfast.mutex('task').run(() => 'locked'))
await holdfast.close()`,
}

/** Replaces the task's timer, so that no process starts too late. */
const FINISH_ON_FILE = `
import { existsSync } from 'node:fs'
const finishOnFile = (finish) => existsSync('finish') ? finish() : setTimeout(finishOnFile, 20, finish)
`

/** A user with a bare clone and a project beside it, who has this version of npm, or else ours. */
function newUser(npm?: string) {
  const home = mkdtempSync(join(tmpdir(), 'holdfast-install-'))
  onTestFinished(() => rmSync(home, { recursive: true, force: true }))
  const [clone, project] = [join(home, 'holdfast'), join(home, 'my shop')]
  const files = run('git', ['ls-files', '--cached', '--others', '--exclude-standard'], root)
  for (const file of files.trim().split('\n')) {
    if (existsSync(join(root, file))) cpSync(join(root, file), join(clone, file))
  }
  mkdirSync(project)
  for (const [name, text] of Object.entries(PROJECT)) writeFileSync(join(project, name), text)

  const env: NodeJS.ProcessEnv = { ...cleanEnvironment('npm'), npm_config_prefer_offline: 'true' }
  if (npm !== undefined) {
    const script = join(root, 'scripts/install/toolchain.mjs')
    const settings = [`NODE_EXTRA_CA_CERTS=${env['NODE_EXTRA_CA_CERTS'] ?? ''}`]
    run(
      'env',
      [...settings, process.execPath, script, 'toolchain', process.versions.node, npm],
      home,
    )
    env['PATH'] = join(home, 'toolchain/bin') + delimiter + env['PATH']
  }
  const shell = async (commands: string, cwd = project): Promise<string> =>
    (await promisify(execFile)('sh', ['-ec', commands], { cwd, env })).stdout
  const withClone = (name: string): string => edit(codeOf(name), { '/path/to/holdfast': clone })
  return { home, clone, project, env, shell, withClone }
}

const read = (folder: string, file = 'package.json') => readFileSync(join(folder, file), 'utf8')

type User = ReturnType<typeof newUser>

async function expectInstalled({ shell }: User, project?: string): Promise<void> {
  const output = await shell('node app.mjs; node_modules/.bin/holdfast --version', project)
  expect(output).toBe(`locked\n${manifest.version}\n`)
}

/** Runs the README's commands. Resolves to what the five processes print. */
async function raceFiveProcesses({ project, env, withClone }: User): Promise<string[]> {
  await using server = await startServer()
  const program = edit(codeOf('readmeFirstLock'), {
    'redis://localhost:6379': server.url,
    'setTimeout(resolve, 5000)': 'finishOnFile(resolve)',
  })
  writeFileSync(join(project, 'lock.mjs'), FINISH_ON_FILE + program)
  const finish = () => writeFileSync(join(project, 'finish'), '')
  const child = spawn('sh', ['-ec', withClone('readmeFiveProcesses')], { cwd: project, env })
  const closed = once(child, 'close')
  let errors = ''
  child.stderr.on('data', (text) => {
    errors += text
    // A process that has crashed prints no outcome.
    if (/^Node\.js v/m.test(errors)) finish()
  })
  const lines: string[] = []
  for await (const line of createInterface(child.stdout)) {
    if (/^(working|done|gave up)$/.test(line) && lines.push(line) === 5) finish()
  }
  expect(await closed, errors).toEqual([0, null])
  expect(errors).not.toMatch(/^(?!npm |Installing the locked).+/m)
  return lines.sort()
}

/** Follows the Dockerfile in a folder, offline and with an empty cache. */
async function imitateDocker({ shell }: User, context: string, image: string): Promise<void> {
  mkdirSync(image)
  const offline = `npm_config_offline=true npm_config_cache=${image}-cache`
  for (const line of codeOf('tarballDockerfile').split('\n')) {
    const [instruction, ...words] = line.split(' ')
    if (instruction === 'COPY') {
      const target = join(image, words.pop() ?? '')
      const names = words.flatMap((word) => (word.includes('*') ? findFiles(context, word) : word))
      for (const name of names) {
        const source = join(context, name)
        cpSync(source, statSync(source).isFile() ? join(target, name) : target, { recursive: true })
      }
    }
    if (instruction === 'RUN') await shell(`${offline} ${words.join(' ')}`, image)
    if (instruction === 'CMD') {
      return expect(await shell(JSON.parse(words.join(' ')).join(' '), image)).toBe('locked\n')
    }
  }
  throw new Error('The Dockerfile has no CMD')
}

async function followReadme(user: User): Promise<void> {
  const { home, clone, project, shell } = user
  const losers = Array<string>(4).fill('gave up')
  expect(await raceFiveProcesses(user)).toEqual(['done', ...losers, 'working'])
  expect(read(clone)).toBe(read(root))

  rmSync(clone, { recursive: true })
  for (const command of ['npm install', 'npm ci']) {
    await shell(`rm -r node_modules; ${command}`)
    await expectInstalled(user)
  }

  const [context, image] = [join(home, 'committed'), join(home, 'image')]
  await shell(`git init; ${codeOf('commitTarball')} git add .`)
  await shell(`git checkout-index --all --prefix=${context}/`)
  rmSync(project, { recursive: true })
  await imitateDocker(user, context, image)
  await expectInstalled(user, image)
  expect(read(join(image, 'node_modules/holdfast'))).toBe(read(root))
}

async function installFromGit(user: User): Promise<void> {
  const git = 'git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false'
  await user.shell(`git init; git add .; ${git} commit --quiet --message=test`, user.clone)
  writeFileSync(join(user.project, '.npmrc'), codeOf('npmAllowGit'))
  for (const command of [user.withClone('installFromGit'), 'npm ci']) {
    await user.shell(command)
    await expectInstalled(user)
  }
}

it('has the same commands in the README and the manual, with the current version', () => {
  expect(codeOf('readmeFiveProcesses')).toContain(codeOf('installTarball'))
  const names = read(root, 'docs/reference/installing.md').match(/holdfast-[\d.]+\.tgz/g)
  expect(new Set(names)).toEqual(new Set([`holdfast-${manifest.version}.tgz`]))
})

it('installs from a bare clone as the README says, and again without it', { tags: ['redis'] }, () =>
  followReadme(newUser()),
)

/** Each of these would break the build. */
const SETTINGS = `ignore-scripts=true
engine-strict=true
install-strategy=linked
omit=optional
`

it("builds the tarball despite the project's npm settings", { tags: ['full'] }, async () => {
  const user = newUser()
  writeFileSync(join(user.project, '.npmrc'), SETTINGS)
  await user.shell(user.withClone('installTarball'))
  await expectInstalled(user)
})

it('builds the tarball for a project of another package manager', { tags: ['full'] }, async () => {
  const user = newUser()
  const project = { devEngines: { packageManager: { name: 'pnpm' } } }
  writeFileSync(join(user.project, 'package.json'), JSON.stringify(project))
  await user.shell(user.withClone('packInClone'))
  const files = await user.shell(`tar -tzf holdfast-${manifest.version}.tgz`)
  expect(files).toContain('package/dist/index.js\n')
})

describe.each(['11', '12'])('with npm %s', { tags: ['full'] }, (npm) => {
  it('installs as the README says', { tags: ['redis'] }, () => followReadme(newUser(npm)))

  it('builds itself when it is installed from git', () => installFromGit(newUser(npm)))
})
