import { expect, it } from 'vitest'
import { isWithin } from './cgroup.ts'

const of = (path: string): string => `1:name=systemd:${path}\n0::${path}\n`

it.each([
  ['/system.slice/a.service', '/system.slice/a.service', true],
  ['/system.slice/a.service/workers', '/system.slice/a.service', true],
  ['/anything', '/', true],
  ['/system.slice/run-r1.scope', '/system.slice/a.service', false],
  ['/system.slice/a.service-2', '/system.slice/a.service', false],
  ['/', '/system.slice/a.service', false],
])('cgroup %s is within %s: %s', (inner, outer, expected) => {
  expect(isWithin(of(inner), of(outer))).toBe(expected)
})
