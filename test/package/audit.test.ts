import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { root } from '../support/package/packed.ts'
import { advisories, KNOWN_VULNERABLE, type Library } from './audit.ts'

// The build writes this file from the modules that went into its bundles.
const notices = readFileSync(join(root, 'dist/THIRD-PARTY-LICENSES.md'), 'utf8')
const bundled = [...notices.matchAll(/^## (\S+) (\S+) \(.+\)$/gm)].map(
  ([, name = '', version = '']): Library => [name, version],
)

it('bundles no library with a known vulnerability', { tags: ['npm-audit'] }, async () => {
  expect(await advisories(bundled)).toEqual([])
})

describe('the audit, on a mock registry', () => {
  const advisory = { id: 1, title: 'Flaw', url: 'link', severity: 'low', vulnerable_versions: '*' }

  /** The registry has an advisory for each of `flawed`, or refuses audits without that list. */
  async function auditWith(flawed?: readonly string[]) {
    let asked: unknown
    const server = createServer((request, response) => {
      void buffer(request).then((body) => {
        if (request.method !== 'POST') return response.writeHead(404).end('{}')
        if (flawed === undefined) return response.writeHead(405).end()
        asked = JSON.parse(String(request.headers['content-encoding'] ? gunzipSync(body) : body))
        const reply = Object.fromEntries(flawed.map((name) => [name, [advisory]]))
        return response.end(JSON.stringify(reply))
      })
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const cache = mkdtempSync(join(tmpdir(), 'holdfast-audit-cache-'))
    try {
      const found = await advisories(bundled, [
        `--registry=http://127.0.0.1:${(server.address() as AddressInfo).port}`,
        `--cache=${cache}`,
        '--noproxy=127.0.0.1',
      ])
      return { found, asked }
    } finally {
      server.close()
      rmSync(cache, { recursive: true, force: true })
    }
  }

  it('submits the version of every bundled library, and can pass', async () => {
    const { found, asked } = await auditWith([KNOWN_VULNERABLE[0]])
    expect(found).toEqual([])
    for (const [name, version] of bundled) {
      expect(asked).toMatchObject({ [name]: expect.arrayContaining([version]) })
    }
  })

  it('reports flaws in the libraries of the scheduler, server, browser and CLI', async () => {
    const flawed = ['@dagrejs/graphlib', 'croner', 'fast-string-width', 'hono', 'preact']
    const { found } = await auditWith([KNOWN_VULNERABLE[0], ...flawed])
    expect(found.sort()).toEqual(flawed.map((name) => `${name}: Flaw link`))
  })

  it('fails if the registry refuses audits', async () => {
    await expect(auditWith()).rejects.toThrow(/did not run: 405/)
  })

  it('fails if the registry knows no advisories', async () => {
    await expect(auditWith([])).rejects.toThrow(/did not run: it found nothing/)
  })
})
