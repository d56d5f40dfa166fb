import { fileURLToPath } from 'node:url'
import { connect } from 'holdfast'
import { expect } from 'vitest'
import { Program } from '../../support/processes/program.ts'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { TIMEOUTS } from './support.ts'

/** The client library of an application. */
export interface Library {
  /** The URL of a file that can load it. */
  readonly from: string
  readonly name: string
  /** The URL of a module that starts OpenTelemetry. */
  readonly tracer?: string | undefined
}

const script = fileURLToPath(new URL('application.mjs', import.meta.url))

async function start(settings: Library & Record<string, unknown>): Promise<Program> {
  const library = await compiledLibrary()
  return new Program(script, [JSON.stringify({ library, options: TIMEOUTS, ...settings })])
}

/** The application's pool is full from the start of a `once` handler that takes `holdMs`. */
export async function expectLocksDespiteFullPool(
  library: Library,
  url: string,
  holdMs: number,
): Promise<void> {
  await using other = await connect(url, TIMEOUTS)
  await using application = await start({ ...library, scenario: 'full pool', url, holdMs })
  await application.waitForLine(/^working$/, 60_000)
  expect(await other.once('event', () => 'second')).toBe('first')
  const [report] = await application.waitForLine(/^\{.*/, 60_000)
  const isTraced = library.tracer === undefined ? undefined : true
  expect(JSON.parse(report)).toEqual({ result: 'first', held: true, isFull: true, isTraced })
  expect(await other.mutex('report').tryAcquire()).toBeNull()
  expect(application.lines).toHaveLength(2)
}

/** The script closes its client, but not Holdfast. */
export async function expectScriptToExit(library: Library, url: string): Promise<void> {
  await using program = await start({ ...library, scenario: 'script', url })
  expect({ code: await program.end(), lines: program.lines }).toEqual({ code: 0, lines: ['done'] })
}

export async function expectHolderToStayAlive(library: Library, url: string): Promise<void> {
  await using holder = await start({ ...library, scenario: 'holder', url })
  await holder.waitForLine(/^holding$/, 60_000)
  await using other = await connect(url, TIMEOUTS)
  expect(await other.mutex('report').tryAcquire()).toBeNull()
  expect(await holder.end('SIGTERM')).toBe(0)
  expect(holder.lines).toEqual(['holding', 'held: true'])
}
