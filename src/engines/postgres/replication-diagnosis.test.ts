import { expect, it } from 'vitest'
import { checkReplication } from './replication-diagnosis.ts'

const TOO_FEW = 'too-few-replicas'
const ASYNCHRONOUS = 'asynchronous-replicas'

function check(setting: string, names: readonly string[]) {
  const receivers = names.map((name) => ({
    name,
    isStandby: name !== 'backup',
    canConfirm: name !== 'starting',
    lagS: ['backup', 'slow'].includes(name) ? 60 : null,
  }))
  return checkReplication({ setting, receivers, idleSlots: null })
}

it.each<[string, string[], string[]]>([
  ['', [], []],
  ['', ['backup'], []],
  ['backup', ['backup'], [ASYNCHRONOUS]],
  ['a, b', ['B'], []],
  ['2', ['2'], []],
  ['first 2 ("15/Main","a"", (b)")', ['15/main', 'a", (b)'], []],
  ['ANY 2 (a)', ['a', 'a'], []],
  ['*', [], [TOO_FEW]],
  ['*', ['starting'], [TOO_FEW]],
  ['2(a, b)', ['a'], [TOO_FEW]],
  ['a', ['b'], [TOO_FEW, ASYNCHRONOUS]],
  ['a', ['a', 'b'], [ASYNCHRONOUS]],
  ['*', ['a', 'backup'], [ASYNCHRONOUS]],
  ['*', ['backup'], [ASYNCHRONOUS]],
  ['a, backup', ['backup'], [ASYNCHRONOUS]],
  ['*', ['slow'], ['replica-behind']],
])('diagnoses %j with the receivers %j as %j', (setting, names, codes) => {
  expect(check(setting, names).map(({ code }) => code)).toEqual(codes)
})

it('advises only a setting that the streaming standbys satisfy', () => {
  const [finding] = check('3 (*)', ["it's", 'starting', 'backup'])
  expect(finding?.advice).toContain(`= 'ANY 1 ("it''s", "starting")'`)
  expect(check('', ['starting'])[0]?.advice).not.toContain('ANY')
})
