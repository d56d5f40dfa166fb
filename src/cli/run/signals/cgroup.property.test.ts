import { expect, it } from 'vitest'
import { type Draw, forEachCase } from '../../../../test/support/generated-cases.ts'
import { isWithin } from './cgroup.ts'

const HIERARCHIES = ['12:cpu,cpuacct', '3:memory', '1:name=systemd', '0:']
const NAMES = ['a.service', 'a.service-2', 'a', 'pod:cri:1', 'a b', 'a\\x2db', '..a', 'é']

type Path = readonly string[]

/** The kernel shows a path from the root of the reader's namespace. See cgroup_namespaces(7). */
function shown(path: Path, root: Path): string {
  const differing = root.findIndex((name, index) => path[index] !== name)
  const shared = differing === -1 ? root.length : differing
  return `/${[...root.slice(shared).map(() => '..'), ...path.slice(shared)].join('/')}`
}

function near(draw: Draw, path: Path): Path {
  const kept = draw.chance(0.7) ? path : path.slice(0, draw.below(path.length))
  return [...kept, ...draw.list(2, () => draw.pick(NAMES))]
}

it('finds a process within our cgroup only if it is at or below it in every hierarchy', () => {
  forEachCase(import.meta.url, 2000, (draw) => {
    const hierarchies = HIERARCHIES.slice(draw.below(HIERARCHIES.length)).map((id) => {
      const root = draw.list(2, () => draw.pick(NAMES))
      const ours = [...root, ...draw.list(2, () => draw.pick(NAMES))]
      return { id, root, ours, theirs: near(draw, ours) }
    })
    const table = (of: 'ours' | 'theirs'): string =>
      hierarchies.map((each) => `${each.id}:${shown(each[of], each.root)}\n`).join('')
    const expected = hierarchies.every(({ ours, theirs }) =>
      ours.every((name, index) => theirs[index] === name),
    )
    const [inner, outer] = [table('theirs'), table('ours')]
    expect(isWithin(inner, outer), `${inner}within\n${outer}`).toBe(expected)
  })
})
