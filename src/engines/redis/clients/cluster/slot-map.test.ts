import { describe, expect, it } from 'vitest'
import { formatAddress, parseAddress } from '../base/address.ts'
import { RedisFailure } from '../base/transport.ts'
import { parseRedirection, parseSlots } from './slot-map.ts'

const asked = { host: 'seed', port: 7000 }
const same = (address: { host: string; port: number }) => address

describe('parseSlots', () => {
  it('maps each slot to its primary, never to a replica', () => {
    const map = parseSlots(
      [
        [0, 1, ['10.0.0.1', 7001, 'id', []], ['10.0.0.9', 7009, 'id', []]],
        [3, 3, ['fe80::2', 7002, 'id']],
      ],
      asked,
      same,
    )
    expect([0, 1, 2, 3].map((slot) => map.owner(slot))).toEqual([
      '10.0.0.1:7001',
      '10.0.0.1:7001',
      undefined,
      'fe80::2:7002',
    ])
    expect([...map.primaries]).toEqual(['10.0.0.1:7001', 'fe80::2:7002'])
  })

  it('uses the IP address of a node without a hostname, or skips the node', () => {
    const ranges = [
      [0, 0, ['?', 7001, 'id', ['ip', '10.0.0.1']]],
      [1, 1, ['?', 7002, 'id', []]],
    ]
    const map = parseSlots(ranges, asked, same)
    expect([0, 1].map((slot) => map.owner(slot))).toEqual(['10.0.0.1:7001', undefined])
  })

  it.each([[null], ['']])('takes the host %j to mean the node that was queried', (host) => {
    expect(parseSlots([[0, 0, [host, 7001]]], asked, same).owner(0)).toBe('seed:7001')
  })

  it('translates the announced addresses', () => {
    const translate = ({ port }: { port: number }) => ({ host: 'outside', port: port + 1 })
    expect(parseSlots([[5, 5, ['inside', 1]]], asked, translate).owner(5)).toBe('outside:2')
  })

  it('rejects a malformed reply', () => {
    expect(() => parseSlots('OK', asked, same)).toThrow(RedisFailure)
    expect(parseSlots([], asked, same).primaries.size).toBe(0)
  })
})

describe('a redirection', () => {
  const read = (text: string) =>
    parseRedirection(new RedisFailure('unavailable', false, text), 'node:7001')

  it('contains the slot and the target node', () => {
    const to = { host: '10.0.0.2', port: 7002 }
    expect(read('MOVED 12182 10.0.0.2:7002')).toEqual({ ask: false, slot: 12_182, to })
    expect(read('ASK 7 10.0.0.2:7002 (a hint)')).toEqual({ ask: true, slot: 7, to })
    expect(read('ASK 7 fe80::2:7002')?.to).toEqual({ host: 'fe80::2', port: 7002 })
  })

  it('without a host refers to the host that sent it', () => {
    for (const text of ['MOVED 1 :7003', 'ASK 1 :7003']) {
      expect(read(text)?.to).toEqual({ host: 'node', port: 7003 })
    }
  })

  it('is not recognized in other errors', () => {
    for (const text of ['MOVED', 'TRYAGAIN Multiple keys', 'ERR MOVED 1 a:1', 'MOVED 1 ?:1']) {
      expect(read(text)).toBe(undefined)
    }
  })
})

it('formats and parses addresses, including IPv6', () => {
  for (const address of [asked, { host: 'fe80::2', port: 1 }]) {
    expect(parseAddress(formatAddress(address))).toEqual(address)
  }
})
