import { expect, it } from 'vitest'
import type { Transport } from '../clients/base/transport.ts'
import { KeyGroups } from './key-groups.ts'

it('narrows the groups from server to slot to lock, and never widens them', () => {
  const groups = new KeyGroups({ keyPrefix: '', topology: 'single' } as Transport, 'p:')
  const count = () => new Set(['{a}1', '{a}2', 'b'].map((name) => groups.of(name))).size
  groups.separate(['b', 'b'], false)
  groups.separate(['{a}1', '{a}2'], true)
  expect(count()).toBe(1)
  groups.separate(['{a}1', 'b'], true)
  groups.separate(['{a}1', 'b'], false)
  expect(count()).toBe(2)
  groups.separate(['{a}1', '{a}2'], false)
  groups.separate(['{a}1', 'b'], false)
  expect(count()).toBe(3)
})
