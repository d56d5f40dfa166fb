// @module-tag redis
// @module-tag openssl
// @module-tag ecosystem
/** Shutdowns under keep-alive load, each during a run. No request may fail, and no run be cut off. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, it } from 'vitest'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { CLIENTS, HttpLoad } from '../../support/load/http-load.mjs'
import { cleanEnvironment, root, run } from '../../support/package/packed.ts'
import { fullIf } from '../../support/repeats.ts'
import { until } from '../../support/until.ts'
import { useProject } from './project.ts'

const deploy = useProject()
const JOB = 'outlasting'
const SERVED = { 200: expect.any(Number), ECONNREFUSED: CLIENTS }
const LOG = ['listening', 'working', 'closed']
const succeeded = (length: number): string[] => Array.from({ length }, () => 'succeeded')

for (const rounds of [2, 20]) {
  describe(`${rounds} shutdowns`, fullIf(rounds > 2), () => {
    it.concurrent.each(['http', 'https', 'express', 'fastify'])('of %s', async (SERVER) => {
      const service = await deploy({ SERVER, JOB })
      for (let round = 0; round < rounds; round++) {
        await using program = await service.start()
        await using load = new HttpLoad(service.origin, service.ca)
        await load.warmUp()
        const code = await program.end(round % 2 ? 'SIGINT' : 'SIGTERM')
        expect([await load.untilRefused(), code, program.lines]).toEqual([SERVED, 0, LOG])
      }
      expect(await service.runs()).toEqual(succeeded(rounds))
    })

    it('of npm start, by Ctrl-C and by SIGTERM', async () => {
      const service = await deploy({ JOB })
      run('npm', ['pkg', 'set', 'scripts.start=exec node service.mjs'], service.folder)
      const env = { ...cleanEnvironment(), ...service.env, npm_config_update_notifier: 'false' }
      for (let round = 0; round < rounds; round++) {
        const npm = spawn('npm', ['start', '--silent'], {
          cwd: service.folder,
          env,
          detached: true,
        })
        const group = -Number(npm.pid)
        const ended = once(npm, 'close')
        let log = ''
        for (const stream of [npm.stdout, npm.stderr]) stream.on('data', (data) => (log += data))
        try {
          await until(() => log.includes('working'), { what: 'the job', timeoutMs: 120_000 })
          await using load = new HttpLoad(service.origin)
          await load.warmUp()
          // A terminal signals the whole group, and npm forwards the signal once more.
          if (round % 2) process.kill(group, 'SIGINT')
          else npm.kill('SIGTERM')
          await ended
          const outcomes = await load.untilRefused()
          expect([outcomes, npm.exitCode, log.trim().split('\n')]).toEqual([SERVED, 0, LOG])
        } finally {
          if (npm.stdout.readable) process.kill(group, 'SIGKILL')
        }
      }
      expect(await service.runs()).toEqual(succeeded(rounds))
    })
  })
}

it("20 shutdowns in PM2's cluster mode", { tags: ['pm2', 'full'] }, async () => {
  const service = await deploy({ JOB })
  const home = temporaryFolder('pm2-')
  const log = join(home, 'service.log')
  // Without this file and the variable, PM2 checks for updates on its maker's server.
  writeFileSync(join(home, 'touch'), '')
  const env = {
    ...cleanEnvironment(),
    ...service.env,
    PM2_HOME: home,
    PM2_DISABLE_VERSION_CHECK: 'true',
  }
  const bin = join(root, 'test/ecosystem/pm2/node_modules/.bin/pm2')
  const pm2 = (...args: string[]) => promisify(execFile)(bin, args, { cwd: service.folder, env })
  const lines = () => readFileSync(log, 'utf8').trim().split('\n')
  const started = (runs: number) =>
    until(() => lines().filter((line) => line === 'working').length === runs, {
      what: `${runs} runs`,
      timeoutMs: 120_000,
    })
  try {
    const timeouts = ['--kill-timeout', '120000', '--listen-timeout', '120000']
    await pm2('start', 'service.mjs', '-i', '2', '--merge-logs', '--log', log, ...timeouts)
    await started(2)
    await using load = new HttpLoad(service.origin)
    for (let stopped = 2; stopped <= 20; stopped += 2) {
      await load.warmUp()
      await pm2('reload', 'service')
      await started(stopped + 2)
    }
    expect(await load.stop()).toEqual({ 200: expect.any(Number) })
  } finally {
    await pm2('kill')
  }
  expect(new Set(lines())).toEqual(new Set(LOG))
  expect(await service.runs()).toEqual(succeeded(22))
})
