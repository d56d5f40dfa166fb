/** Obtains Prometheus like the test servers, and runs the dashboard's queries on it. */
import { execFile, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { mkdir, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { privateApt, systemArchive } from '../servers/debian.mjs'
import { cacheFolder } from '../servers/obtain.mjs'
import { freePort } from '../servers/ports.mjs'

/**
 * One series of a query result.
 * @typedef {object} PrometheusSeries
 * @property {Readonly<Record<string, string>>} metric its labels
 * @property {number} value
 */
/**
 * @typedef {object} RunningPrometheus
 * @property {string} url
 * @property {(expression: string) => Promise<readonly PrometheusSeries[]>} query
 * @property {() => Promise<void>} stop
 */
/**
 * @typedef {object} Panel
 * @property {string} title
 * @property {readonly { expression: string }[]} queries
 */

const run = promisify(execFile)
const dashboard = fileURLToPath(new URL('../../docs/dashboards/holdfast.json', import.meta.url))

/**
 * Obtains Prometheus without installing anything. Rejects if it is unavailable.
 * @returns {Promise<string>}
 */
export function obtainPrometheus() {
  return obtainProgram('prometheus')
}

/**
 * Obtains `promtool` in the same way.
 * @returns {Promise<string>}
 */
export async function obtainPromtool() {
  // Debian 12 has it in the package `prometheus`, and later releases in a package of its own.
  const included = join(dirname(await obtainPrometheus()), 'promtool')
  return existsSync(included) ? included : await obtainProgram('promtool')
}

/** @param {string} name of the program and of its package */
async function obtainProgram(name) {
  const onPath = (process.env['PATH'] ?? '').split(delimiter).map((one) => join(one, name))
  const cached = join(cacheFolder(), name, 'usr/bin', name)
  const found = [...onPath, cached].find((bin) => existsSync(bin))
  if (found) return found
  const scratch = join(cacheFolder(), `.scratch-${process.pid}-${randomUUID()}`)
  await mkdir(join(scratch, 'debs'), { recursive: true })
  try {
    // It needs only this machine's C library, so its dependencies are not downloaded.
    const archive = systemArchive()
    const apt = await privateApt(join(scratch, 'apt'), archive.codename, archive)
    const [main] = await apt.closure([name], false)
    if (!main) throw new Error(`Debian has no ${name}`)
    await apt.download([main], join(scratch, 'debs'))
    for (const deb of await readdir(join(scratch, 'debs'))) {
      await run('dpkg-deb', ['-x', join(scratch, 'debs', deb), join(scratch, 'root')])
    }
    await run(join(scratch, 'root/usr/bin', name), ['--version'])
    await rename(join(scratch, 'root'), join(cacheFolder(), name))
  } catch (error) {
    // Another run may have been faster.
    if (!existsSync(cached)) throw error
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
  return cached
}

/**
 * Starts a Prometheus that scrapes `targets` ("host:port") every second, storing in `folder`.
 * @param {{ bin: string, targets: readonly string[], folder: string, ruleFiles?: readonly string[] }} options
 * @returns {Promise<RunningPrometheus>}
 */
export async function startPrometheus({ bin, targets, folder, ruleFiles = [] }) {
  const port = await freePort()
  const config = join(folder, 'prometheus.yml')
  await writeFile(
    config,
    JSON.stringify({
      global: { scrape_interval: '1s', scrape_timeout: '1s', evaluation_interval: '1s' },
      rule_files: ruleFiles,
      scrape_configs: [{ job_name: 'holdfast', static_configs: [{ targets }] }],
    }),
  )
  const child = spawn(
    bin,
    [
      `--config.file=${config}`,
      `--storage.tsdb.path=${join(folder, 'data')}`,
      `--web.listen-address=127.0.0.1:${port}`,
      '--log.level=error',
    ],
    { stdio: ['ignore', 'ignore', 'inherit'] },
  )
  const ended = new Promise((resolve) => child.once('exit', resolve))
  const kill = () => child.kill('SIGKILL')
  process.once('exit', kill)
  const url = `http://127.0.0.1:${port}`
  for (let tries = 0; !(await isReady(url)); tries++) {
    if (child.exitCode !== null || tries > 600) {
      kill()
      throw new Error(`prometheus did not start (exit code ${child.exitCode})`)
    }
    await wait(100)
  }
  return {
    url,
    query: (expression) => ask(url, expression),
    async stop() {
      process.removeListener('exit', kill)
      kill()
      await ended
    },
  }
}

/** @param {string} url */
async function isReady(url) {
  try {
    return (await fetch(`${url}/-/ready`)).ok
  } catch {
    return false
  }
}

/**
 * @param {string} url
 * @param {string} query
 * @returns {Promise<PrometheusSeries[]>}
 */
async function ask(url, query) {
  const body = new URLSearchParams({ query })
  const response = await fetch(`${url}/api/v1/query`, { method: 'POST', body })
  const reply = await response.json()
  if (reply.status !== 'success') throw new Error(`${reply.error} in the query ${query}`)
  /** @type {{ metric: Record<string, string>, value: [number, string] }[]} */
  const series = reply.data.result
  return series.map(({ metric, value }) => ({ metric, value: Number(value[1]) }))
}

/**
 * The panels of docs/dashboards/holdfast.json, with all values of each variable selected.
 * @param {{ rate: string, range: string }} times
 * @returns {readonly Panel[]}
 */
export function dashboardPanels({ rate, range }) {
  const { panels } = JSON.parse(readFileSync(dashboard, 'utf8'))
  /** @param {string} expression */
  const filled = (expression) =>
    expression
      .replaceAll('$__rate_interval', rate)
      .replaceAll('$__range', range)
      .replaceAll(/\$(engine|kind|job|instance)\b/g, '.*')
  return panels.map((/** @type {any} */ { title, targets }) => ({
    title,
    queries: targets.map((/** @type {any} */ { expr }) => ({
      expression: filled(expr),
    })),
  }))
}
