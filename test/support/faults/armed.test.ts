import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { memory } from 'holdfast/memory'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { connect } from '../clients/raw-redis.ts'
import { startProxy } from '../network/proxy.ts'
import { root } from '../package/packed.ts'
import { startServer } from '../servers/servers.ts'
import { rig } from '../simulation/rig.ts'
import { withStallWindows } from '../timing.ts'
import { until } from '../until.ts'
import { armFault, assertFaultsFired, mayNotFire } from './armed.ts'
import { loseReply, withLostReplies } from './lost-replies.ts'

const NEVER_FIRED = 'The injected fault never fired'

describe('a test', () => {
  it('fails if it ends with a fault that never fired, and the next test is not blamed', () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-faults-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    const setupFiles = [join(root, 'test/runner/file-setup.ts')]
    const reporters = [['json', { stdout: true }]]
    const test = { dir: folder, setupFiles, reporters, globals: true, provide: { servers: [] } }
    const config = join(folder, 'config.mjs')
    writeFileSync(config, `export default ${JSON.stringify({ test })}`)
    writeFileSync(
      join(folder, 'faults.test.mjs'),
      `it('never fires', () => void vi.fn().mockReturnValueOnce(1))
       it('fires', () => void vi.fn().mockReturnValueOnce(1)())`,
    )
    const args = ['node_modules/vitest/vitest.mjs', 'run', '--config', config]
    const { stdout } = spawnSync(process.execPath, args, { cwd: root, encoding: 'utf8' })
    expect(JSON.parse(stdout).testResults[0].assertionResults).toMatchObject([
      { status: 'failed', failureMessages: [expect.stringContaining(NEVER_FIRED)] },
      { status: 'passed' },
    ])
  })

  it('passes if the fault is declared as optional, which exempts no later fault', () => {
    mayNotFire(() => armFault('an optional fault'))
    armFault('a later fault')
    expect(assertFaultsFired).toThrow('a later fault')
  })

  it('need not reach the faults of an attempt that missed its time window', async () => {
    await withStallWindows(async ({ scale, openWindow }) => {
      armFault(`the fault at scale ${scale}`)
      await openWindow(0)(() => expect(scale).toBe(2))
    })
    expect(assertFaultsFired).toThrow('the fault at scale 2')
  })
})

describe.concurrent('a concurrent test', () => {
  let isArmed = false
  let hasEnded = false

  it('may fire its fault after another test has ended', async () => {
    const fire = armFault('a late fault')
    isArmed = true
    await until(() => hasEnded, { what: 'the other test to end' })
    fire()
  })

  it('is not blamed for a fault that can still fire', async (context) => {
    await until(() => isArmed, { what: 'the fault' })
    context.onTestFinished(() => void setImmediate(() => (hasEnded = true)))
  })
})

describe('the check reports', () => {
  it.for(['cutBeforeServer', 'cutAfterServer'] as const)(
    'a %s that cut less often than it should',
    { tags: ['redis'] },
    async (cut) => {
      await using server = await startServer()
      await using proxy = await startProxy({ targetPort: server.port })
      proxy[cut]('ping', 2)
      await expect((await connect(proxy.port)).call('ping')).rejects.toThrow('closed')
      proxy.heal()
      expect(assertFaultsFired).toThrow(`${NEVER_FIRED}: ${cut}`)
    },
  )

  it('a lost reply of an engine that was not called', async () => {
    const [idle, called] = [withLostReplies(memory()), withLostReplies(memory())]
    await loseReply(idle)
    await called.inspect('a')
    expect(assertFaultsFired).toThrow(NEVER_FIRED)
  })

  it.each([
    ['another operation', { operations: ['renew'], refuse: 1 }],
    ['another period', { fromMs: 1000, refuse: 1 }],
  ] as const)('a certain failure in a plan that applies to %s', async (_, rule) => {
    await rig()
      .process({ plan: [rule] })
      .engine.inspect('a')
    expect(assertFaultsFired).toThrow(NEVER_FIRED)
  })

  it('a failure in a plan that another failure always precedes', async () => {
    const { engine } = rig().process({ plan: [{ refuse: 1 }, { loseReply: 1 }] })
    await expect(engine.inspect('a')).rejects.toThrow('refused')
    expect(assertFaultsFired).toThrow('{"loseReply":1}')
  })

  it('a one-time result of a mock that was not used', () => {
    vi.fn().mockRejectedValueOnce(new Error('down'))
    expect(assertFaultsFired).toThrow(NEVER_FIRED)
    const engine = memory()
    vi.spyOn(engine, 'inspect').mockResolvedValueOnce(null)
    expect(assertFaultsFired).toThrow('the mock "inspect"')
  })
})
