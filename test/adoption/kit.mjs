/**
 * Code shared by the projects.
 *
 * @typedef {object} Project
 * @property {string} name
 * @property {string[]} steps shell commands, one after the other, in a new folder
 * @property {Record<string, string>} [files] written after the step `files`
 * @property {RegExp} says must match the output of the last step
 * @property {RegExp} [never] must not match the output of any step
 */

/** The packed package. */
export const packages = '$TARBALL'

/** Silenced, because npm's output for a new project contains the word "error". */
export const begin = 'npm init -y > /dev/null'

export const install = 'npm install --no-audit --no-fund --loglevel=error'

/** Acquires a lock in memory and one in SQLite, and returns the outcomes. */
export const use = `
async function use() {
  const outcomes = []
  for (const url of ['memory:', 'sqlite:./adoption.db']) {
    const holdfast = await connect(url)
    outcomes.push(await holdfast.mutex('m').run(({ held }) => held))
    await holdfast.close()
  }
  return 'locks ' + outcomes.join()
}
`
export const imported = `import { connect } from 'holdfast'\n${use}`
export const printed = `${imported}\nuse().then(console.log)\n`

/** The same program twice, for tools that select by file extension. */
export const programs = { 'src.mjs': printed, 'src.ts': printed }

/** A test file for any runner that provides `test` and `expect`. */
export const test = `
import { connect, HoldfastError } from 'holdfast'
import { memory } from 'holdfast/memory'

test('takes a lock', async () => {
  const holdfast = await connect('memory:')
  expect(await holdfast.mutex('m').run(({ held }) => held, { timeoutMs: 5000 })).toBe(true)
  await holdfast.close()
  expect(memory().name).toBe('memory')
  await expect(connect('nobody:')).rejects.toBeInstanceOf(HoldfastError)
})

test('takes a lock in a file', async () => {
  const holdfast = await connect('sqlite:./adoption.db')
  expect(await holdfast.mutex('m').run(({ held }) => held)).toBe(true)
  await holdfast.close()
})
`

const freePort = `require('net').createServer().listen(0, '127.0.0.1', function () {
  console.log(this.address().port); this.close()
})`

/**
 * Starts a server with a free port as PORT, polls a path until it responds, and kills
 * all its processes.
 * @param {string} start
 * @param {string} path
 */
export const ask = (start, path) => `
export PORT=$(node -e "${freePort}")
set -m
(${start}) > server.log 2>&1 &
for turn in $(seq 120); do sleep 0.5; curl -sf "http://localhost:$PORT${path}" && break; done \\
  || cat server.log
kill -- -$!
`
