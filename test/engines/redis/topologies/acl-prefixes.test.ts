// @module-tag redis
import { connect } from 'holdfast'
import { expect, it } from 'vitest'
import { expectSharing, OPTIONS } from '../../../connect/sharing.ts'
import { codeOf, pageWith } from '../../../support/docs/blocks.mjs'
import { excerpt } from '../../../support/docs/prose.ts'
import { type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { handOff } from '../../hosted/ordinary-day.ts'

const documented = codeOf('redisAcl').trim().split(/\s+/)
const commands = [...documented.filter((rule) => !rule.startsWith('~')), '+info']

async function allow(server: RunningServer, patterns: string[], query: string): Promise<string> {
  await server.call('acl', 'setuser', 'app', 'on', '>pw', ...commands, ...patterns)
  await server.call('acl', 'log', 'reset')
  return `${server.url.replace('//', '//app:pw@')}?${query}`
}

async function useEverything(server: RunningServer, url: string): Promise<void> {
  await using first = await connect(url, { ...OPTIONS, afterFailover: 'wait' })
  await first.endRecovery()
  await using second = await connect(url, OPTIONS)
  await using namespaced = await connect(url, { ...OPTIONS, namespace: 'staging' })
  for (const name of ['plain', 'br{ac}es', 'odd}{']) {
    await expectSharing([[first, second], [namespaced]], name)
    await handOff(first, second, name)
  }
  await second.pauseJob('plainjob')
  await second.forceRelease('plainowned')
  await second.engine.enlist!({ list: 'a', by: 'b', node: 'c', keepMs: 1000 })
  expect((await second.status()).jobs.map(({ name }) => name)).toContain('plainjob')
  // The engine works around some denials.
  const log = (await server.call('acl', 'log', 128)) as string[][]
  expect(log.filter((entry) => entry[entry.indexOf('reason') + 1] !== 'command')).toEqual([])
}

async function followError(query: string): Promise<void> {
  await using server = await startServer()
  const url = await allow(server, ['~shop:*'], query)
  const refuse = async (options: object): Promise<void> => {
    await using denied = await connect(url, { ...OPTIONS, ...options })
    await denied.mutex('first').acquire()
  }
  const message = await refuse({}).then(String, String)
  const patterns = message.split(' ').filter((word) => word.startsWith('~'))
  // The recovery check is then the first script.
  await expect(refuse({ afterFailover: 'wait' })).rejects.toThrow(patterns.join(' '))
  await useEverything(server, await allow(server, patterns, query))
}

it('allows everything with the key patterns from the error', () =>
  followError('keyPrefix=my%20[app]:'))

it.each(['prefix=shop:', 'prefix=', 'keyPrefix={app}:&prefix=p:'])(
  'does so for %s',
  { tags: ['full'] },
  followError,
)

it.each([
  ['', documented.filter((rule) => rule.startsWith('~'))],
  ['keyPrefix=app:', excerpt(pageWith('redisAcl'), /`(~app:[^`]+)`/).split(' ')],
])('allows everything with the documented key patterns for "%s"', async (query, patterns) => {
  await using server = await startServer()
  await useEverything(server, await allow(server, patterns, query))
})

it('names the rule for a command that is sent outside a script', async () => {
  await using server = await startServer()
  await using holdfast = await connect(await allow(server, ['~*', '-scan'], ''), OPTIONS)
  await expect(holdfast.status()).rejects.toThrow('the ACL is missing +scan')
})
