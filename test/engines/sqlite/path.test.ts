import { spawnSync } from 'node:child_process'
import {
  chmodSync,
  chownSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { connect } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { scratch } from './support.ts'

const isWindows = process.platform === 'win32'
const modeOf = (path: string): string => (statSync(path).mode & 0o777).toString(8)

async function connectError(path: string): Promise<string> {
  try {
    const holdfast = await connect(`sqlite:${path}`, { requestTimeoutMs: 300 })
    await holdfast.close()
  } catch (error) {
    expect(error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED', engine: 'sqlite' })
    return (error as Error).message
  }
  throw new Error(`${path} was accepted as a lock database`)
}

describe.skipIf(isWindows)('a path that is not an ordinary lock database', () => {
  it('is rejected with an error that names the problem and the fix', async () => {
    using files = scratch()
    const at = (name: string): string => join(files.folder, name)
    mkdirSync(at('folder'))
    spawnSync('mkfifo', [at('pipe')])
    symlinkSync(at('nowhere'), at('dangling'))
    symlinkSync(at('loop'), at('loop'))
    writeFileSync(at('short'), 'text')
    writeFileSync(at('long'), 'no database at all, but long enough to be read '.repeat(90))
    mkdirSync(at('logs.db-wal'))
    writeFileSync(at('rung.db-bells'), '')
    const server = createServer()
    await new Promise<void>((resolve) => server.listen(at('socket'), resolve))
    try {
      expect(await connectError(at('folder'))).toMatch(/is a folder; .*folder\/locks\.db/)
      expect(await connectError(at('pipe'))).toMatch(
        /is a named pipe; use the path of a regular file/,
      )
      expect(await connectError(at('socket'))).toMatch(
        /is a socket; use the path of a regular file/,
      )
      expect(await connectError('/dev/null')).toMatch(/is a device; use the path of a regular file/)
      expect(await connectError(at('dangling'))).toMatch(/is a broken symbolic link to ".*nowhere"/)
      expect(await connectError(at('loop'))).toMatch(/cannot be opened.*ELOOP/)
      expect(await connectError(at('short'))).toMatch(/not a SQLite database; use another path/)
      expect(await connectError(at('long'))).toMatch(/not a SQLite database; use another path/)
      expect(await connectError(join(at('long'), 'locks.db'))).toMatch(
        /long" or one of its parents is not a folder/,
      )
      expect(await connectError(join(at('long'), 'deep', 'locks.db'))).toMatch(
        /or one of its parents is not a folder/,
      )
      expect(await connectError(at('logs.db'))).toMatch(/logs\.db-wal" is a folder/)
      expect(await connectError(at('rung.db'))).toMatch(
        /rung\.db-bells" is reserved for the folder of wake-up files; remove/,
      )
      expect(await connectError(at('n'.repeat(300)))).toMatch(/cannot be opened.*ENAMETOOLONG/)
    } finally {
      server.close()
    }
    expect(readFileSync(at('short'), 'utf8')).toBe('text')
  })

  it('resolves symbolic links to the shared file', async () => {
    using files = scratch()
    const link = join(files.folder, 'link')
    await using one = await connect(`sqlite:${files.path}`)
    symlinkSync(files.path, link)
    await using other = await connect(`sqlite:${link}`)
    await one.mutex('a').acquire()
    expect(await other.mutex('a').tryAcquire()).toBeNull()
  })

  it('is rejected if it has hard links, each of which would get its own WAL', async () => {
    using files = scratch()
    const other = join(files.folder, 'other.db')
    await (await connect(`sqlite:${files.path}`)).close()
    linkSync(files.path, other)
    expect(await connectError(files.path)).toMatch(/has hard links, .* remove them/)
    expect(await connectError(other)).toMatch(/has hard links/)
    rmSync(other)
    // A process that is killed while it creates the file leaves such a link.
    linkSync(files.path, `${files.path}-0123456789ab`)
    await using holdfast = await connect(`sqlite:${files.path}`)
    expect(await holdfast.mutex('a').tryAcquire()).not.toBeNull()
    expect(readdirSync(files.folder)).not.toContain('locks.db-0123456789ab')
  })

  it('is rejected if only the file is bind-mounted, as into a container', {
    tags: ['root'],
  }, async () => {
    using files = scratch()
    const mounted = join(files.folder, 'mounted by itself.db')
    await (await connect(`sqlite:${files.path}`)).close()
    writeFileSync(mounted, '')
    expect(spawnSync('mount', ['--bind', files.path, mounted]).status).toBe(0)
    try {
      expect(await connectError(mounted)).toMatch(
        /is mounted as a single file, .* mount its folder instead/,
      )
    } finally {
      spawnSync('umount', ['-l', mounted])
    }
  })

  it('may be an empty file', async () => {
    using files = scratch()
    writeFileSync(files.path, '')
    await using holdfast = await connect(`sqlite:${files.path}`)
    expect(await holdfast.mutex('a').tryAcquire()).not.toBeNull()
  })

  it('may be a file that was emptied after all its processes were killed', async () => {
    using files = scratch()
    const connection = loadBinding()(files.path)
    connection.exec('PRAGMA journal_mode = WAL; CREATE TABLE a (b); INSERT INTO a VALUES (1)')
    writeFileSync(`${files.path}.wal`, readFileSync(`${files.path}-wal`))
    writeFileSync(`${files.path}.shm`, readFileSync(`${files.path}-shm`))
    connection.close()
    for (const ending of ['wal', 'shm']) {
      writeFileSync(`${files.path}-${ending}`, readFileSync(`${files.path}.${ending}`))
    }
    truncateSync(files.path)
    await using holdfast = await connect(`sqlite:${files.path}`)
    expect(await holdfast.mutex('a').tryAcquire()).not.toBeNull()
  })
})

describe.skipIf(isWindows)('the permissions of an existing file', () => {
  interface Reopened {
    readonly findings: readonly string[]
    readonly modes: readonly string[]
  }

  /** Reopens a lock database with this mode, and returns the findings and resulting modes. */
  async function reopenWith(path: string, mode: number, owner?: number): Promise<Reopened> {
    await (await connect(`sqlite:${path}`)).close()
    if (owner !== undefined) chownSync(path, owner, owner)
    chmodSync(path, mode)
    await using holdfast = await connect(`sqlite:${path}`)
    await holdfast.mutex('a').acquire()
    const found = (await holdfast.diagnose()).filter(({ code }) => code.startsWith('file-'))
    return {
      findings: found.map(({ severity, code }) => `${severity} ${code}`),
      modes: ['', '-wal', '-shm'].map((ending) => modeOf(path + ending)),
    }
  }

  it.each(['644', '640', '604'])(
    'are revoked from users with read-only access: %s',
    async (mode) => {
      using files = scratch()
      const modes = ['600', '600', '600']
      expect(await reopenWith(files.path, Number.parseInt(mode, 8))).toEqual({
        findings: [],
        modes,
      })
    },
  )

  it('are never widened, so a read-only file stays read-only', async () => {
    using files = scratch()
    await (await connect(`sqlite:${files.path}`)).close()
    chmodSync(files.path, 0o444)
    // Root can write to it regardless.
    await connect(`sqlite:${files.path}`).then(
      (holdfast) => holdfast.close(),
      () => undefined,
    )
    expect(modeOf(files.path)).toBe('400')
  })

  it('are kept for a group with write access, and reported as a note', async () => {
    using files = scratch()
    const modes = ['660', '660', '660']
    expect(await reopenWith(files.path, 0o660)).toEqual({ findings: ['note file-rights'], modes })
  })

  it('are reported as a danger if the file is world-writable', async () => {
    using files = scratch()
    expect((await reopenWith(files.path, 0o666)).findings).toEqual(['danger file-rights'])
  })

  it('are reported as a danger if another user owns the file', { tags: ['root'] }, async () => {
    using files = scratch()
    const { findings, modes } = await reopenWith(files.path, 0o644, 65_534)
    expect(findings).toEqual(['danger file-owner'])
    expect(modes[0]).toBe('644')
  })
})
