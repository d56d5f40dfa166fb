// @module-tag full
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, readFileSync, rmSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { cli, type Sandbox, test, waitFor } from './support.ts'

const URL = ['--url', 'sqlite:locks.db']
const RUN = ['run', 'job', ...URL]
const NODE = `"${process.execPath}"`

test('run passes on the output and the exit code of a program', async (sandbox) => {
  const script = 'console.log(process.env.HOLDFAST_LOCK); process.exitCode = 7'
  const result = await sandbox.holdfast([...RUN, '--', process.execPath, '-e', script]).ended
  assert.deepEqual(result, { code: 7, out: 'job\n', err: '' })
})

test('run exits with 127 if there is no such program or batch file', async (sandbox) => {
  for (const name of ['missing', 'missing.cmd']) {
    const { code, err } = await sandbox.holdfast([...RUN, '--', name]).ended
    assert.match(err, new RegExp(`^holdfast: "${name}" was not found`))
    assert.equal(code, 127)
  }
})

/** An environment whose PATH starts with the folder. Windows usually spells the variable `Path`. */
function withPath(folder: string): NodeJS.ProcessEnv {
  const name = Object.keys(process.env).find((key) => /^path$/i.test(key)) ?? 'PATH'
  return { [name]: folder + delimiter + process.env[name] }
}

/** Writes batch files that pass their arguments to Node, as npm.cmd does. */
function writeTools(sandbox: Sandbox): NodeJS.ProcessEnv {
  const folder = join(sandbox.folder, 'my tools')
  mkdirSync(folder)
  const script = 'console.log(JSON.stringify(process.argv.slice(2))); process.exitCode = 7'
  sandbox.write('my tools/print.cjs', script)
  for (const name of ['my tools/tool.cmd', 'my tools/old.bat']) {
    sandbox.write(name, `@${NODE} "%~dp0print.cjs" %*\r\n`)
  }
  sandbox.write('local.cmd', `@${NODE} "my tools\\print.cjs" %*\r\n`)
  return withPath(folder)
}

test(
  'run finds a batch file with or without its folder and extension',
  async (sandbox) => {
    const env = writeTools(sandbox)
    for (const name of ['tool', 'tool.cmd', 'old', 'my tools/old.bat', 'local']) {
      const result = await sandbox.holdfast([...RUN, '--', name, 'a'], env).ended
      assert.deepEqual({ name, ...result }, { name, code: 7, out: '["a"]\n', err: '' })
    }
  },
  ['win32'],
)

test(
  'run finds a batch file in a quoted folder of PATH',
  async (sandbox) => {
    writeTools(sandbox)
    const env = withPath(`"${join(sandbox.folder, 'my tools')}"`)
    const result = await sandbox.holdfast([...RUN, '--', 'tool', 'a'], env).ended
    assert.deepEqual(result, { code: 7, out: '["a"]\n', err: '' })
  },
  ['win32'],
)

test(
  'run exits with 127 if PATHEXT excludes the batch file',
  async (sandbox) => {
    sandbox.write('tool.cmd', '')
    const { code, err } = await sandbox.holdfast([...RUN, '--', 'tool'], { PATHEXT: '.EXE' }).ended
    assert.match(err, /^holdfast: "tool" was not found/)
    assert.equal(code, 127)
  },
  ['win32'],
)

test(
  'run refuses a batch file whose path cmd.exe would expand',
  async (sandbox) => {
    for (const name of ['100%.cmd', 'a^b.cmd']) {
      sandbox.write(name, '@echo ran\r\n')
      const { code, out, err } = await sandbox.holdfast([...RUN, '--', name]).ended
      assert.match(err, /the path of a batch file cannot contain % or \^/)
      assert.deepEqual([code, out], [126, ''])
    }
  },
  ['win32'],
)

for (const [what, args] of Object.entries({
  'spaces and backslashes': ['a b', '', 'C:\\my dir\\', '--name=é', 'a,b;c'],
  operators: ['a&b', 'a|b', '<in', '>out', '(a)', 'a^b', '*', '!PATH!'],
  quotes: ['say "hi"', '{"a":"b & c"}', 'a"&echo b', 'a\\"b'],
  'percent signs': ['%PATH%', '100%', '%1'],
})) {
  test(
    `run passes arguments with ${what} to a batch file`,
    async (sandbox) => {
      const result = await sandbox.holdfast([...RUN, '--', 'tool', ...args], writeTools(sandbox))
        .ended
      assert.deepEqual(result, { code: 7, out: `${JSON.stringify(args)}\n`, err: '' })
    },
    ['win32'],
  )
}

test(
  'run refuses to pass a line break to a batch file',
  async (sandbox) => {
    const result = await sandbox.holdfast([...RUN, '--', 'tool', 'a\nb'], writeTools(sandbox)).ended
    assert.match(result.err, /cannot take an argument with a line break/)
    assert.deepEqual([result.code, result.out], [126, ''])
  },
  ['win32'],
)

test(
  'run starts npm test',
  async (sandbox) => {
    sandbox.write('package.json', JSON.stringify({ scripts: { test: 'node test.cjs' } }))
    sandbox.write('test.cjs', 'console.log(process.env.HOLDFAST_LOCK, process.argv[2])')
    const env = { ...withPath(dirname(process.execPath)), npm_config_update_notifier: 'false' }
    const npm = ['npm', 'test', '--silent', '--', 'a b']
    const { code, out, err } = await sandbox.holdfast([...RUN, '--', ...npm], env).ended
    assert.equal(code, 0, err)
    assert.match(out, /^job a b$/m)
  },
  ['win32'],
)

/**
 * Records its ID and starts its own child, which on Windows is detached, because Node would
 * otherwise stop it. Both run until the file is removed.
 */
const JOB = `
  const fs = require('node:fs')
  const name = process.argv[2]
  fs.writeFileSync(name + '.pid', String(process.pid))
  const options = { detached: process.platform === 'win32', stdio: 'ignore' }
  if (name === 'parent') require('node:child_process').spawn(process.execPath, [__filename, 'child'], options)
  setInterval(() => fs.existsSync(__filename) || process.exit(), 100)`

/** Lets a test choose the moment of a SIGTERM, which Windows cannot send, and of `--max-hold 1h`. */
const TRIGGERS = `
  const { existsSync } = require('node:fs')
  const on = (file, act) => {
    const timer = setInterval(() => existsSync(file) && (clearInterval(timer), act()), 20)
    return timer.unref()
  }
  on('sigterm', () => process.emit('SIGTERM'))
  const original = setTimeout
  globalThis.setTimeout = (act, ms, ...rest) =>
    ms === 3_600_000 ? on('max-hold', act) : original(act, ms, ...rest)`

/** Fails each system's way of listing processes. */
const NO_PROCESS_TABLE = `
  const fs = require('node:fs'), processes = require('node:child_process')
  const { readdirSync } = fs, { spawnSync, execFile } = processes
  fs.readdirSync = (path, ...rest) => readdirSync(path === '/proc' ? 'missing' : path, ...rest)
  const hide = (file) => (/^ps$|powershell/i.test(file) ? 'missing' : file)
  processes.spawnSync = (file, ...rest) => spawnSync(hide(file), ...rest)
  processes.execFile = (file, ...rest) => execFile(hide(file), ...rest)`

async function forceRelease(sandbox: Sandbox): Promise<void> {
  const { code, err } = await sandbox.holdfast(['release', 'job', '--force', '--yes', ...URL]).ended
  assert.equal(code, 0, err)
}

function isRunning(pid: number): boolean {
  try {
    if (process.platform !== 'linux') return process.kill(pid, 0)
    return !/\) [ZX] /.test(readFileSync(`/proc/${pid}/stat`, 'latin1'))
  } catch {
    return false
  }
}

/** Starts the job under holdfast. `survivors` resolves to its processes that outlive holdfast. */
async function startJob(sandbox: Sandbox, args: readonly string[], preload = '') {
  const job = sandbox.write('job.cjs', JOB)
  sandbox.write('preload.cjs', `${TRIGGERS}\n${preload}`)
  const run = sandbox.node(['--require', './preload.cjs', cli, ...RUN, ...args])
  const exited = once(run.child, 'exit')
  const pidOf = (name: string): Promise<number> =>
    waitFor(`the ${name} to start`, () => {
      assert.equal(run.child.exitCode, null, run.err)
      return Number(readFileSync(join(sandbox.folder, `${name}.pid`), 'utf8'))
    })
  const pids = { parent: await pidOf('parent'), child: await pidOf('child') }
  const survivors = async (): Promise<string[]> => {
    await exited
    const names = Object.entries(pids).flatMap(([name, pid]) => (isRunning(pid) ? [name] : []))
    // End them, because they keep holdfast's output open.
    if (names.length > 0) rmSync(job)
    return names
  }
  return { run, survivors }
}

const SHELL_JOB = ['-c', `${NODE} job.cjs parent`]

test('run stops the whole process tree when the lease is lost', async (sandbox) => {
  const { run, survivors } = await startJob(sandbox, SHELL_JOB)
  const bystander = sandbox.node(['job.cjs', 'bystander'])
  await forceRelease(sandbox)
  assert.deepEqual(await survivors(), [])
  const { code, err } = await run.ended
  assert.match(err, /^holdfast: .* the lease was lost .*; stopping the command\.\n$/)
  assert.equal(code, 79)
  assert.equal(bystander.child.exitCode ?? bystander.child.signalCode, null)
})

test('run stops the whole process tree at --max-hold', async (sandbox) => {
  const { run, survivors } = await startJob(sandbox, ['--max-hold', '1h', ...SHELL_JOB])
  sandbox.write('max-hold', '')
  assert.deepEqual(await survivors(), [])
  const { code, err } = await run.ended
  assert.match(err, /^holdfast: .* reached its --max-hold .*; stopping the command\.\n$/)
  assert.equal(code, 124)
})

test(
  'run stops a batch file and its descendants on a signal',
  async (sandbox) => {
    sandbox.write('job.cmd', `@${NODE} job.cjs parent\r\n@echo the next line\r\n`)
    const { run, survivors } = await startJob(sandbox, ['-c', 'job.cmd'])
    sandbox.write('sigterm', '')
    assert.deepEqual(await survivors(), [])
    assert.deepEqual(await run.ended, { code: 1, out: '', err: '' })
  },
  ['win32'],
)

test('run stops the command, and warns, if it cannot list processes', async (sandbox) => {
  const args = ['--grace', '0', '--', process.execPath, 'job.cjs', 'parent']
  const { run, survivors } = await startJob(sandbox, args, NO_PROCESS_TABLE)
  await forceRelease(sandbox)
  assert.equal((await survivors()).includes('parent'), false)
  const { code, err } = await run.ended
  assert.match(err, /lock "job": the command may still be running/)
  assert.equal(code, 79)
})

test(
  'run stops a program after --grace, even if listing processes hangs',
  async (sandbox) => {
    const hang = `require('node:child_process').execFile = () => ({})`
    const args = ['--grace', '0', '--', process.execPath, 'job.cjs', 'parent']
    await startJob(sandbox, args, hang)
    const pid = Number(readFileSync(join(sandbox.folder, 'parent.pid'), 'utf8'))
    await forceRelease(sandbox)
    await waitFor('the program to be stopped', () => !isRunning(pid))
    rmSync(join(sandbox.folder, 'job.cjs'))
  },
  ['win32'],
)
