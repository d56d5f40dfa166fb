import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll } from 'vitest'
import { busyProcessTests } from '../contract/busy-process.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-busy-'))
afterAll(() => rmSync(folder, { recursive: true, force: true }))

busyProcessTests(() => `sqlite:${join(folder, 'locks.db')}`)
