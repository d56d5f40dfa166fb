// @module-tag linux
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect } from 'holdfast'
import { expect, it, onTestFinished } from 'vitest'
import { root } from '../support/packed.ts'
import { Program } from '../support/program.ts'
import { until } from '../support/until.ts'

it("runs the README's example as printed, without a server, one process after the other", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-readme-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(root, join(folder, 'node_modules/holdfast'))
  const [code = ''] = /(?<=```ts\n).*?(?=```)/s.exec(readFileSync(`${root}README.md`, 'utf8')) ?? []
  writeFileSync(join(folder, 'lock.mjs'), code)
  const start = () => new Program(join(folder, 'lock.mjs'), [], { XDG_STATE_HOME: folder })

  // Both processes queue behind this lease, however long they take to start.
  await using observer = await connect(`sqlite:${folder}/holdfast/locks.db`)
  const lease = await observer.mutex('invoice:42').acquire()
  const queued = (count: number) =>
    until(async () => (await observer.inspect('invoice:42'))?.waiters.length === count, {
      what: `${count} waiters`,
      timeoutMs: 60_000,
    })
  await using first = start()
  await queued(1)
  await using second = start()
  await queued(2)
  await lease.release()

  await first.waitForLine(/^acquired/)
  expect(second.all(/^acquired/)).toEqual([])
  expect(await Promise.all([first.end(), second.end()])).toEqual([0, 0])
  for (const program of [first, second]) {
    expect(program.lines.filter((line) => !line.startsWith('tick '))).toEqual([
      'waiting for the lock',
      expect.stringMatching(/^acquired, with fencing token \d+$/),
      'releasing',
    ])
  }
  const ticks = [first, second].flatMap((program) => program.all(/^tick .*/).flat())
  expect(ticks.length).toBeGreaterThan(0)
  expect(ticks).toEqual([...new Set(ticks)])
})
