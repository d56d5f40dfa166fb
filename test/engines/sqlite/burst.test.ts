import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll } from 'vitest'
import { burstTests } from '../contract/burst.ts'
import { handoverTests } from '../contract/handover.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-burst-'))
afterAll(() => rmSync(folder, { recursive: true, force: true }))

burstTests(() => `sqlite:${join(folder, 'locks.db')}`)
handoverTests(() => `sqlite:${join(folder, 'locks.db')}`)
