// @module-tag ecosystem
// @module-tag posix
/** Each recipe runs a reader's function in its own process, which an `error` event can crash. */
import { transformSync } from 'rolldown/utils'
import { describe, expect, it } from 'vitest'
import { saveCopy } from '../examples/source.ts'
import { codeOf, type Edits, edit } from '../support/docs/blocks.mjs'
import { Program } from '../support/processes/program.ts'

const WORK = {
  // The child outlives its output, as any child does for a moment.
  "awaits a child's output": `
    const child = spawn('sh', ['-c', 'echo done; exec cat >/dev/null'], { signal })
    afterCall = () => child.stdin.end()
    console.log((await text(child.stdout)).trim())`,
  'leaves a readline loop early': `
    const input = addAbortSignal(signal, new PassThrough())
    input.write('done\\nmore\\n')
    const lines = createInterface({ input })
    for await (const line of lines) return console.log(line)`,
  'uses allSettled, and one branch fails': `
    const write = sleep(50, 'done', { signal }).then(console.log)
    await Promise.allSettled([Promise.reject(new Error('refused')), write])`,
}
type Work = keyof typeof WORK

const URL = "'redis://localhost:6379'"
const RECIPES: [name: string, call: string, edits?: Edits][] = [
  ['importAll', "importAll(locks, ['a'], (_, signal) => work(signal))"],
  ['customerLimits', "callApi(locks, 'acme', work)"],
  ['rebuildAfterChange', 'rebuildSoon(locks, work)'],
  ['webhookOnce', "handleWebhook(locks, { id: '1' }, ofLease)"],
  ['exportRoute', "exportRoute(locks, 'ann', work)"],
  ['cancelOnDisconnect', "checkoutRoute(locks.mutex('a'), { once() {}, end() {} }, ofLease)"],
  ['serverDown', "checkout('7', ofLease)", { [URL]: "'memory:', ...defaults", '2000': '60_000' }],
]

describe.each(RECIPES)('%s', (name, call, edits = {}) => {
  function start(work: Work, options: object = {}): Program {
    const recipe = edit(codeOf(name), edits)
    const code = `
      import { spawn } from 'node:child_process'
      import { createInterface } from 'node:readline'
      import { addAbortSignal, PassThrough } from 'node:stream'
      import { text } from 'node:stream/consumers'
      import { setTimeout as sleep } from 'node:timers/promises'
      import { connect as open } from 'holdfast'
      const defaults = ${JSON.stringify({ ttlMs: 60_000, ...options })}
      ${transformSync('recipe.ts', recipe).code}
      let afterCall
      const work = async (signal) => {${WORK[work]}}
      const ofLease = ({ signal }) => work(signal)
      const locks = await open('memory:', defaults)
      await ${call}
      console.log('returned')
      afterCall?.()
      await locks.close()`
    return new Program(saveCopy(code, {}, 'recipe.mjs'), [])
  }

  it.for(Object.keys(WORK) as Work[])('finishes work that %s', async (work) => {
    await using program = start(work)
    expect([await program.end(), program.lines]).toEqual([0, ['done', 'returned']])
  })

  it.for<Work>(["awaits a child's output", 'leaves a readline loop early'])(
    'crashes with abortOnRelease, and names it, after work that %s',
    async (work) => {
      await using program = start(work, { abortOnRelease: true })
      expect(await program.end()).toBe(1)
      expect(program.lines.join('\n')).toMatch(/Emitted 'error' event[^]*abortOnRelease is set/)
    },
  )
})
