import { readdirSync, readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { parseInfo } from './info.ts'
import { serverFindings } from './server.ts'

describe('the server version', () => {
  it.each([
    ['redis_version:7.0.15', []],
    ['redis_version:8.4.0', []],
    ['redis_version:6.0.16', []],
    ['redis_version:5.0.0', ['server-version']],
    ['redis_version:7.2.4\r\nvalkey_version:8.1.0', []],
    ['redis_version:7.2.4\r\nvalkey_version:7.2.9', []],
    ['', []],
  ])('is reported only if it is unsupported: %j', (info, codes) => {
    const findings = serverFindings(parseInfo(`# Server\r\n${info}\r\n`), 'single')
    expect(findings.map(({ code }) => code)).toEqual(codes)
  })
})

it.each([
  ['6.2.6', ['second-primary']],
  ['7.0.15', []],
])('relies on min-replicas-to-write only if scripts obey it: %s', (version, codes) => {
  const info = parseInfo(`redis_version:${version}\r\nrole:master\r\nmin_slaves_good_slaves:1\r\n`)
  expect(serverFindings(info, 'sentinel').map(({ code }) => code)).toEqual(codes)
})

it.each([
  ['cluster', 1, 'pause', ['warning second-primary']],
  ['cluster', 0, 'pause', []],
  ['sentinel', 1, 'pause', ['warning second-primary']],
  ['sentinel', 1, 'accepted', ['note asynchronous-replicas', 'note second-primary']],
  ['single', 1, 'pause', []],
  ['single', 1, 'none', ['warning asynchronous-replicas']],
] as const)('rates a %s primary with %i replicas and %s', (topology, replicas, option, found) => {
  const info = parseInfo(`role:master\r\nconnected_slaves:${replicas}\r\n`)
  const findings = serverFindings(info, topology, 0, option)
  expect(findings.map(({ severity, code }) => `${severity} ${code}`)).toEqual(found)
})

it('does not take an unreported maxmemory for no limit', () => {
  const findings = serverFindings(parseInfo('maxmemory_policy:volatile-lru\r\n'), 'single')
  expect(findings).toMatchObject([{ code: 'eviction', severity: 'warning' }])
})

describe('permissions.lua', () => {
  it('tries every command that a script calls', () => {
    const folder = new URL('../../lua/', import.meta.url)
    const commandsOf = (file: string): string[] => {
      const source = readFileSync(new URL(file, folder), 'utf8')
      return [...source.matchAll(/redis\.p?call\(\s*'([A-Za-z]+)'/g)].map(([, name]) =>
        String(name),
      )
    }
    const files = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    const called = new Set(files.filter((file) => file.endsWith('.lua')).flatMap(commandsOf))
    // The `no-history` finding reports it, unless `afterFailover` is 'grant'.
    called.delete('INFO')
    const source = readFileSync(new URL('permissions.lua', folder), 'utf8')
    const tried = [...source.matchAll(/\btry\('([A-Z]+)'/g)].map(([, name]) => String(name))
    expect(new Set(tried)).toEqual(called)
  })
})
