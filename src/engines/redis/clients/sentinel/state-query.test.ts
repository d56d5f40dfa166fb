import { expect, it } from 'vitest'
import type { Command, Connection } from '../protocol/connection.ts'
import { queryState } from './state-query.ts'

it.each([
  ['wait_promotion', 'old:1'],
  ['reconf_slaves', 'new:2'],
])('reads the primary from a Sentinel in the failover state %s', async (state, primary) => {
  const master = ['ip', 'old', 'port', '1', 'config-epoch', '4', 'failover-state', state]
  const replicas = [
    ['ip', 'other', 'port', '3', 'flags', 'slave'],
    ['ip', 'new', 'port', '2', 'flags', 'slave,promoted'],
  ]
  const send = (command: Command) =>
    command.onReply(command.args[0] === 'master' ? master : replicas)
  expect(await queryState({ send } as Connection, 'main')).toMatchObject({ primary, epoch: 4 })
})

it('fails if a Sentinel describes the primary without an address', async () => {
  const send = (command: Command) => command.onReply(['config-epoch', '4'])
  await expect(queryState({ send } as Connection, 'main')).rejects.toThrow('no valid address')
})
