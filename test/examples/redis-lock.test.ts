// @module-tag redis
import { join } from 'node:path'
import { connect } from 'holdfast'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { root } from '../support/package/packed.ts'
import { Program } from '../support/processes/program.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'

let server: RunningServer

beforeAll(async () => {
  server = await startServer()
})
afterAll(() => server.stop())

const start = (file: string, url = server.url): Program =>
  new Program(join(root, 'examples/redis-lock', file), [url])

/** The numbers of the processes that printed `event`. */
const processesThat = (program: Program, event: string): string[] =>
  program.all(new RegExp(`^process (\\d+) ${event}$`)).map(([, number = '']) => number)

it('runs the task in one of five processes, while the other four give up', async () => {
  await using program = start('compete.mjs')
  expect(await program.end(), program.lines.join('\n')).toBe(0)

  const winners = processesThat(program, 'acquired the lock')
  const losers = processesThat(program, 'gave up')
  expect(winners).toHaveLength(1)
  expect([...winners, ...losers].sort()).toEqual(['1', '2', '3', '4', '5'])
  expect(program.lines).toHaveLength(6)
  expect(program.lines.at(-1)).toBe(`process ${winners[0]} finished and released the lock`)
  await using observer = await connect(server.url)
  expect(await observer.mutex('task').tryRun(() => {})).toMatchObject({ ran: true })
})

it('exits if another program holds the lock', { tags: ['full'] }, async () => {
  await using observer = await connect(server.url)
  await using _lease = await observer.mutex('task').acquire()
  await using program = start('compete.mjs')
  expect(await program.end(), program.lines.join('\n')).toBe(0)
  expect(processesThat(program, 'gave up')).toHaveLength(5)
})

it('exits with 1 if a worker fails', { tags: ['full'] }, async () => {
  await using program = start('compete.mjs', 'not a URL')
  expect(await program.end()).toBe(1)
  expect(processesThat(program, 'gave up')).toEqual([])
})

it('has a worker that also runs alone', { tags: ['full'] }, async () => {
  await using worker = start('worker.mjs')
  expect(await worker.end()).toBe(0)
  expect(processesThat(worker, 'finished and released the lock')).toEqual([`${worker.child.pid}`])
})
