// @module-tag isolated

import { spawn, spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { queueEntry } from 'holdfast/testing'
import { afterEach, describe, expect, it } from 'vitest'
import type { Engine } from '../../../src/core/contract/engine.ts'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { connectSqlite } from '../../../src/engines/sqlite/index.ts'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { until } from '../../support/until.ts'
import { scratch, startProcess } from './support.ts'

const engines: Engine[] = []

afterEach(async () => {
  for (const engine of engines.splice(0)) await engine.close()
})

async function open(path: string, commandTimeoutMs = 5_000): Promise<Engine> {
  const engine = await connectSqlite(path, { commandTimeoutMs })
  engines.push(engine)
  return engine
}

const never = () => new AbortController().signal

describe('a process that is killed', () => {
  it('frees its lock long before the lease expires', async () => {
    using files = scratch()
    await using holder = await startProcess(files.path)
    await using next = await startProcess(files.path)
    const { fence } = await holder.call<{ fence: number }>('acquire', { lock: 'a', ttlMs: 600_000 })
    const waiting = next.call<{ fence: number }>('acquire', { lock: 'a', timeoutMs: 20_000 })
    await holder.kill()
    expect((await waiting).fence).toBeGreaterThan(fence)
  })

  it('frees its lock for a caller that does not wait', async () => {
    using files = scratch()
    const engine = await open(files.path)
    await using holder = await startProcess(files.path)
    await holder.call('acquire', { lock: 'a', ttlMs: 600_000 })
    const attempt = async () => (await engine.acquire({ ...queueEntry('a'), wait: false })).state
    expect(await attempt()).toBe('absent')
    await holder.kill()
    await until(async () => (await attempt()) === 'held', { what: 'the lock' })
  })

  it('blocks other callers for its lockDelayMs', async () => {
    using files = scratch()
    await using holder = await startProcess(files.path)
    await using next = await startProcess(files.path)
    await holder.call('acquire', { lock: 'a', ttlMs: 600_000, lockDelayMs: 1_500 })
    const waiting = next.call<{ at: number }>('acquire', { lock: 'a', timeoutMs: 20_000 })
    const killedAt = Number(process.hrtime.bigint())
    await holder.kill()
    expect((await waiting).at - killedAt).toBeGreaterThanOrEqual(1_499e6)
  })

  it('is skipped in the queue, and its wake-up file is removed', async () => {
    using files = scratch()
    const engine = await open(files.path)
    const [holder, last] = [queueEntry('a'), queueEntry('a')]
    await engine.acquire({ ...holder, wait: true })
    const front = await startProcess(files.path)
    front.call('acquire', { lock: 'a' }).catch(() => undefined)
    await until(async () => (await engine.inspect('a'))?.waiting === 1, { what: 'the front' })
    await engine.acquire({ ...last, wait: true })
    await front.kill()
    // A successful liveness check is cached briefly.
    await pause(300)
    await engine.release(holder)
    expect((await engine.wait(last, never())).state).toBe('held')
    expect(readdirSync(`${files.path}-bells`)).toHaveLength(2)
    await open(files.path)
    expect(readdirSync(`${files.path}-bells`)).toHaveLength(2)
  })
})

describe('a process in a PID namespace that has the /proc of another namespace', () => {
  it('is not treated as dead while it is alive', { tags: ['root'] }, async () => {
    using files = scratch()
    const library = await compiledLibrary()
    const script = fileURLToPath(new URL('namespace.mjs', import.meta.url))
    const command = [process.execPath, script, library, files.path]
    const { stdout, stderr } = spawnSync(
      'unshare',
      ['--pid', '--fork', '--kill-child', ...command],
      { encoding: 'utf8', timeout: 50_000 },
    )
    expect(`${stdout}${stderr}`.trim()).toBe('true HOLDFAST_ACQUIRE_TIMEOUT true')
  })
})

describe('a suspended process', () => {
  it('keeps its lease until it expires', async () => {
    using files = scratch()
    const engine = await open(files.path)
    await using holder = await startProcess(files.path)
    const ttlMs = 1_200
    const requestedAt = performance.now()
    await holder.call('acquire', { lock: 'a', ttlMs, renew: false })
    holder.child.kill('SIGSTOP')
    const entry = queueEntry('a')
    await until(async () => (await engine.acquire({ ...entry, wait: false })).state === 'held', {
      what: 'the lock',
    })
    expect(performance.now() - requestedAt).toBeGreaterThan(ttlMs - 50)
    holder.child.kill('SIGCONT')
  })

  it('does not delay the renewals of a lock for which it waits', { tags: ['linux'] }, async () => {
    using files = scratch()
    const engine = await open(files.path)
    await using bystander = await startProcess(files.path)
    const entry = queueEntry('a')
    await engine.acquire({ ...entry, wait: false })
    await bystander.call('acquire', { lock: 'b' })
    bystander.call('acquire', { lock: 'a' }).catch(() => undefined)
    await until(async () => (await engine.inspect('a'))?.waiting === 1, { what: 'the waiter' })
    const resumed = bystander.call('suspend')
    const status = () => readFileSync(`/proc/${bystander.child.pid}/status`, 'utf8')
    await until(() => /^State:\s+T/m.test(status()), { what: 'the process to stop' })
    const statuses = await engine.renew([entry])
    bystander.child.kill('SIGCONT')
    await resumed
    expect(statuses).toMatchObject([{ state: 'held' }])
  })
})

describe('a process that uses the engine', () => {
  it('leaves no wake-up file or timer after close(), and exits by itself', async () => {
    using files = scratch()
    await using one = await startProcess(files.path)
    await using other = await startProcess(files.path)
    await one.call('acquire', { lock: 'a' })
    const waiting = other.call('acquire', { lock: 'a' })
    const closed = expect(waiting).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
    await other.call('close')
    await closed
    await one.call('close')
    expect(await Promise.all([one.ended(), other.ended()])).toEqual([0, 0])
    expect(existsSync(`${files.path}-bells`)).toBe(false)
    expect(readdirSync(files.folder)).toEqual(['locks.db'])
  })

  it.each(['memory:', 'sqlite:'])(
    'exits by itself while it observes an election on %s',
    async (url) => {
      using files = scratch()
      const program = `
      import { connect } from '${await compiledLibrary()}/index.js'
      const holdfast = await connect('${url}${url === 'sqlite:' ? files.path : ''}')
      const seen = []
      void (async () => {
        for await (const leader of holdfast.election('e').observe({ intervalMs: 20 })) seen.push(leader)
      })()
      await holdfast.mutex('work').run(() => new Promise((done) => setTimeout(done, 100)))
      console.log(JSON.stringify(seen))
    `
      const args = ['--input-type=module', '--eval', program]
      const { status, stdout } = spawnSync(process.execPath, args, {
        encoding: 'utf8',
        timeout: 60_000,
      })
      expect({ status, stdout }).toEqual({ status: 0, stdout: '[null]\n' })
    },
  )

  it('uses almost no CPU time while it waits', async () => {
    using files = scratch()
    const engine = await open(files.path)
    await engine.acquire({ ...queueEntry('a', { ttlMs: 600_000 }), wait: true })
    await using waiter = await startProcess(files.path)
    waiter.call('acquire', { lock: 'a' }).catch(() => undefined)
    await until(async () => (await engine.inspect('a'))?.waiting === 1, { what: 'the waiter' })
    await pause(500)
    const before = await waiter.call<NodeJS.CpuUsage>('cpu')
    await pause(2_000)
    const after = await waiter.call<NodeJS.CpuUsage>('cpu')
    const spentUs = after.user + after.system - before.user - before.system
    console.log(`a waiter spent ${spentUs} us of processor time in 2 s`)
    expect(spentUs).toBeLessThan(100_000)
  })
})

describe('a call while another process holds the write lock of the database', () => {
  it('waits without blocking the event loop, and then succeeds', async () => {
    using files = scratch()
    const engine = await open(files.path)
    const connection = loadBinding()(files.path)
    connection.exec('BEGIN IMMEDIATE')
    const call = engine.acquire({ ...queueEntry('a'), wait: false })
    // The event loop keeps running while the call waits.
    const turns = async () => {
      for (let turn = 0; turn < 100; turn += 1) await pause(1)
      return 'turns'
    }
    expect(await Promise.race([call, turns()])).toBe('turns')
    connection.exec('COMMIT')
    expect((await call).state).toBe('held')
    connection.close()
  })

  it('keeps an otherwise idle process alive until it completes', async () => {
    using files = scratch()
    const startFile = join(files.folder, 'go')
    const program = `
      import { existsSync } from 'node:fs'
      const { connect } = await import('${await compiledLibrary()}/index.js')
      const holdfast = await connect('sqlite:${files.path}', { commandTimeoutMs: 50 })
      console.log('connected')
      while (!existsSync('${startFile}')) continue
      console.log(await holdfast.mutex('a').run(() => 'answered'))
      await holdfast.close()
    `
    const child = spawn(process.execPath, ['--input-type=module', '--eval', program])
    const lines: string[] = []
    createInterface(child.stdout).on('line', (line) => lines.push(line))
    await until(() => lines.length > 0, { what: 'the process to connect' })
    const connection = loadBinding()(files.path)
    connection.exec('BEGIN IMMEDIATE')
    writeFileSync(startFile, '')
    // Long enough for the call to fail more than once.
    await pause(500)
    connection.exec('COMMIT')
    connection.close()
    await until(() => child.exitCode !== null && child.stdout.readableEnded, {
      what: 'the process to end',
    })
    expect([child.exitCode, ...lines]).toEqual([0, 'connected', 'answered'])
  })

  it('times out after commandTimeoutMs, and reports that it had no effect', async () => {
    using files = scratch()
    const engine = await open(files.path, 50)
    const connection = loadBinding()(files.path)
    connection.exec('BEGIN IMMEDIATE')
    await expect(engine.acquire({ ...queueEntry('a'), wait: false })).rejects.toMatchObject({
      code: 'HOLDFAST_ENGINE_FAILED',
      outcome: 'none',
      transient: true,
      lock: 'a',
    })
    const [renewed] = await engine.renew([queueEntry('a')])
    expect(renewed?.state).toBe('unknown')
    connection.exec('COMMIT')
    connection.close()
    expect((await engine.acquire({ ...queueEntry('a'), wait: false })).state).toBe('held')
  })
})
