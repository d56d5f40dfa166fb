// @module-tag posix
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'

const script = fileURLToPath(new URL('../../src/cli/run/guardian.sh', import.meta.url))

it.each(['child', 'group'])('stops a %s from a POSIX shell if Node cannot start', async (kind) => {
  const command = spawn('sleep', ['20'], { detached: true })
  spawnSync('/bin/sh', [script, 'false'], { input: `${kind} ${command.pid}\n` })
  expect(await once(command, 'exit')).toEqual([null, 'SIGTERM'])
})
