/**
 * Checks the project in the current folder, as described in replicas.mjs:
 *
 *   node deploy.mjs output <folder> <main> [UI path]   a copy of the output, on Redis and PostgreSQL
 *   node deploy.mjs reload <job file> <command>        a hot reload under its `dev` server
 */
import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { obtain } from '../../scripts/servers/obtain.mjs'
import { freePort } from '../../scripts/servers/ports.mjs'
import { postgresServer } from '../../scripts/servers/postgres.mjs'
import { reaper } from '../../scripts/servers/reaper.mjs'
import { redisServer } from '../../scripts/servers/redis.mjs'
import { checkReplicas, startReplica } from './replicas.mjs'

const [mode, path = '', program = '', uiPath] = process.argv.slice(2)

/** The reaper removes it, and stops the servers, when this process ends. */
function temporaryFolder() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-deployed-'))
  reaper.watchFolder(folder)
  return folder
}

/** @param {string} origin */
async function checkUi(origin) {
  if (uiPath === undefined) return
  assert.equal((await fetch(origin + uiPath)).status, 401)
  const headers = { authorization: `Basic ${btoa('admin:secret')}` }
  assert.match(await (await fetch(origin + uiPath, { headers })).text(), /<title>.*Holdfast/i)
}

/** @param {string} redisUrl */
async function checkOutput(redisUrl) {
  const copy = temporaryFolder()
  cpSync(path, copy, { recursive: true, verbatimSymlinks: true })
  const binary = await obtain('postgresql')
  const postgres = await postgresServer(binary, temporaryFolder(), { settings: [] })
  await postgres.start()
  // An output can contain paths of the project, which does not exist on a server.
  const project = process.cwd()
  renameSync(project, `${project}.away`)
  try {
    for (const url of [redisUrl, postgres.url]) await checkReplicas(program, copy, url, checkUi)
  } finally {
    renameSync(`${project}.away`, project)
  }
  await postgres.stop()
}

/** @param {string} url */
async function checkReload(url) {
  const argsFor = (/** @type {number} */ port) => {
    return [program, 'dev', '--host', '127.0.0.1', '--port', String(port)]
  }
  const server = await startReplica(argsFor, '.', url)
  const source = readFileSync(path, 'utf8')
  try {
    await server.until(() => server.ticks().length > 0, 'a tick')
    writeFileSync(path, source.replace('report for', 'edited for'))
    await server.until(async () => {
      await (await fetch(server.origin)).arrayBuffer()
      return server.log().split('edited for').length > 6
    }, 'six ticks of the edited job')
    assert.doesNotMatch(server.log(), /edited for[^]*report for/)
  } finally {
    writeFileSync(path, source)
    server.child.kill('SIGTERM')
  }
}

const port = await freePort()
const redis = redisServer((await obtain('redis')).bin, temporaryFolder(), { port })
await redis.start()
await (mode === 'reload' ? checkReload : checkOutput)(`redis://127.0.0.1:${port}`)
await redis.stop()
console.log('checked')
