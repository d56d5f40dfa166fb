import { expect, it } from 'vitest'
import { type Draw, damaged, forEachCase } from '../../../../../test/support/generated-cases.ts'
import { SLOT_COUNT } from '../base/slots.ts'
import { type Address, RedisFailure, type Reply } from '../base/transport.ts'
import { parseRedirection, parseSlots, type SlotMap } from './slot-map.ts'

const parse = (reply: Reply): SlotMap =>
  parseSlots(reply, { host: 'seed', port: 7000 }, (address: Address) => address)

/** How a node is announced, and its name. */
function generateNode(draw: Draw): readonly [Reply, string | undefined] {
  const port = 1 + draw.below(65_535)
  return draw.pick<readonly [Reply, string | undefined]>([
    [['192.0.2.1', port, 'id'], `192.0.2.1:${port}`],
    [['2001:db8::1', port, 'id', []], `2001:db8::1:${port}`],
    [['node.example', port, 'id', ['ip', '192.0.2.2']], `node.example:${port}`],
    [[draw.pick(['', null]), port, 'id'], `seed:${port}`],
    [['?', port, 'id', ['ip', '192.0.2.3']], `192.0.2.3:${port}`],
    [['?', port, 'id', []], undefined],
  ])
}

/** Ranges in any order, some of which have no owner. */
function generateCluster(draw: Draw) {
  const bounds = new Set([0, SLOT_COUNT, ...draw.list(5, () => draw.below(SLOT_COUNT))])
  const starts = [...bounds].sort((a, b) => a - b)
  const ranges = starts.slice(1).map((end, index) => {
    const [first, last] = [starts[index] as number, end - 1]
    const [primary, name] = generateNode(draw)
    const replicas = draw.list(2, () => generateNode(draw)[0])
    if (draw.chance(0.2)) return { first, last, owner: undefined, sent: [] }
    return { first, last, owner: name, sent: [[first, last, primary, ...replicas]] }
  })
  return { ranges, reply: draw.shuffled(ranges).flatMap(({ sent }) => sent) }
}

it('maps every range of CLUSTER SLOTS to its primary', () => {
  forEachCase(import.meta.url, 300, (draw) => {
    const { ranges, reply } = generateCluster(draw)
    const map = parse(reply)
    for (const { first, last, owner } of ranges) {
      expect([map.owner(first), map.owner(last)]).toEqual([owner, owner])
    }
    expect(map.primaries).toEqual(new Set(ranges.flatMap(({ owner }) => owner ?? [])))
  })
})

it('refuses a damaged reply, or takes only real slots and ports from it', () => {
  forEachCase(import.meta.url, 1000, (draw) => {
    const reply = damaged(draw, generateCluster(draw).reply)
    let map: SlotMap
    try {
      map = parse(reply)
    } catch (error) {
      expect(error).toBeInstanceOf(RedisFailure)
      return
    }
    expect([map.owner(-1), map.owner(1.5), map.owner(SLOT_COUNT)].filter(Boolean)).toEqual([])
    for (const name of [...map.primaries, ...map.replicas]) expect(name).toMatch(/.:\d{1,5}$/)
  })
})

it.each([
  [0, SLOT_COUNT],
  [0, 2 ** 53],
  [-1, 5],
])('refuses the range from %d to %d', (first, last) => {
  expect(() => parse([[first, last, ['192.0.2.1', 7001]]])).toThrow('unexpected reply to CLUSTER')
})

it.each(['MOVED 16384 192.0.2.1:7001', 'ASK 1 192.0.2.1:65536'])('does not follow %s', (text) => {
  expect(parseRedirection(new RedisFailure('unavailable', false, text), 'a:1')).toBeUndefined()
})
