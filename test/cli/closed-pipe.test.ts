import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { freePort } from '../support/servers/servers.ts'
import { CliSandbox, main, type Run, until } from './support.ts'

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

const holdfast = `"${process.execPath}" "${main}"`

async function holder(...args: string[]): Promise<Run> {
  const run = sandbox.holdfast(['run', ...args, '-c', 'echo ready; read _'])
  await until(() => run.out.includes('ready'), { what: 'the lock to be held' })
  return run
}

/** Pipes a holdfast command into `reader`, and returns the exit code and stderr of holdfast. */
async function piped(what: string, reader: string): Promise<{ code: string; err: string }> {
  const line = `${holdfast} ${what} | ${reader}; echo "\n\${PIPESTATUS[0]}"`
  const { out, err } = await sandbox.run('bash', ['-c', line]).end()
  return { code: String(out.trimEnd().split('\n').at(-1)), err }
}

describe('a pipe reader that exits early', () => {
  it('is not an error', async () => {
    const runs = [await holder('a'), await holder('b')]
    // The reader is gone before anything is written.
    for (const what of [
      'list',
      'list --json',
      'list --names',
      'show a',
      'doctor',
      '--help',
      'list --help',
      'run --help',
      'completion bash',
    ]) {
      const line = `{ sleep 0.01; ${holdfast} ${what}; } | :; echo "\${PIPESTATUS[0]}"`
      const { out, err } = await sandbox.run('bash', ['-c', line]).end()
      expect({ what, out, err }).toEqual({ what, out: '0\n', err: '' })
    }
    for (const run of runs) {
      run.type('\n')
      await run.end()
    }
  })

  // None of these would write again for at least a minute.
  it.each([
    ['watch x', 'head -1', '0'],
    ['watch x --json', 'head -1', '0'],
    ['watch --json --interval 1h', ':', '0'],
    ['bench --seconds 60', ':', '141'],
    ['bench --seconds 60 --json', ':', '141'],
    ['demo --task-ms 3600000', 'head -1', '141'],
    ['demo --task-ms 3600000 --json', 'head -1', '141'],
  ])('stops %s even if it has nothing to write', async (what, reader, code) => {
    expect(await piped(what, reader)).toEqual({ code, err: '' })
  })

  it.each(['list', 'show x', 'doctor --json'])(
    'stops %s while it waits for the engine',
    async (what) => {
      // A server that accepts connections and never replies.
      const port = await freePort()
      const silent = sandbox.run('node', [
        '-e',
        `require('node:net').createServer(() => {}).listen(${port}, '127.0.0.1', () => console.log('ready'))`,
      ])
      await until(() => silent.out !== '', { what: 'the silent server' })
      const url = `--url redis://127.0.0.1:${port}`
      expect(await piped(`${what} ${url}`, ':')).toEqual({ code: '141', err: '' })
      silent.kill('SIGKILL')
    },
  )

  it('is also detected on a socket', async () => {
    const watch = sandbox.holdfast(['watch', 'x'])
    await until(() => watch.out.includes('free'), { what: 'the first poll' })
    watch.child.stdout?.destroy()
    expect(await watch.end()).toMatchObject({ code: 0, err: '' })
  })

  it('is not confused with a slow reader or a file', { tags: ['linux'] }, async () => {
    const slow = sandbox.run('bash', [
      '-c',
      `${holdfast} watch x | { read -r line; sleep 2; echo "$line"; cat; }`,
    ])
    await until(() => slow.out.includes('free'), { what: 'the slow reader' })
    const file = sandbox.run('bash', ['-c', `exec ${holdfast} watch x > seen`])
    await until(() => sandbox.read('seen').includes('free'), { what: 'the first poll' })
    const run = await holder('x')
    await until(() => slow.out.includes('held by'), { what: 'the change in the pipe' })
    await until(() => sandbox.read('seen').includes('held by'), { what: 'the change in the file' })
    run.type('\n')
    await run.end()
    file.kill('SIGTERM')
    expect(await file.end()).toMatchObject({ code: 0, err: '' })
    sandbox.dispose()
    await slow.end()
  })
})
