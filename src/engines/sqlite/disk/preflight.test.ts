import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, it, vi } from 'vitest'
import { loadBinding } from '../driver/binding.ts'
import { Preflight } from './preflight.ts'

/** Does something right before a call on this path, as another process may. */
const meanwhile = vi.hoisted(() => new Map<string, () => void>())

vi.mock('node:fs', async (original) => {
  const fs = await original<typeof import('node:fs')>()
  const late = (call: string, path: unknown) => {
    const key = `${call} ${String(path)}`
    const action = meanwhile.get(key)
    meanwhile.delete(key)
    action?.()
  }
  return {
    ...fs,
    lstatSync(...args: Parameters<typeof fs.lstatSync>) {
      late('lstat', args[0])
      return fs.lstatSync(...args)
    },
    chmodSync(...args: Parameters<typeof fs.chmodSync>) {
      late('chmod', args[0])
      fs.chmodSync(...args)
    },
  }
})

const folder = mkdtempSync(join(tmpdir(), 'holdfast-opening-'))
afterAll(() => rmSync(folder, { recursive: true, force: true }))

it('takes no file for a link that another process has just made', () => {
  const path = join(folder, 'made.db')
  for (const file of [path, `${path}-wal`]) {
    meanwhile.set(`lstat ${file}`, () => writeFileSync(file, ''))
  }
  expect(new Preflight(path, loadBinding()).prepare()).toBe(path)
  expect(meanwhile.size).toBe(0)
})

it('goes on where another process has just removed the log', () => {
  const path = join(folder, 'removed.db')
  for (const file of [path, `${path}-wal`, `${path}-shm`]) {
    writeFileSync(file, '')
    chmodSync(file, 0o644)
  }
  meanwhile.set(`chmod ${path}-wal`, () => rmSync(`${path}-wal`))
  expect(new Preflight(path, loadBinding()).prepare()).toBe(path)
  expect(meanwhile.size).toBe(0)
})
