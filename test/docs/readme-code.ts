import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../support/package/packed.ts'

/** The code blocks of a README, in order. */
export function readmeBlocks(page = 'README.md'): string[] {
  const text = readFileSync(join(root, page), 'utf8')
  return [...text.matchAll(/^```\w+\n(.*?)^```$/gms)].map(([, code = '']) => code)
}

/** The block that contains `marker`, after each replacement. One that matches nothing is an error. */
export function readmeBlock(marker: string, ...edits: [from: string, to: string][]): string {
  const block = readmeBlocks().find((code) => code.includes(marker))
  if (block === undefined) throw new Error(`README.md has no example with ${marker}`)
  return edits.reduce((code, [from, to]) => {
    if (!code.includes(from)) throw new Error(`The README's example of ${marker} has no ${from}`)
    return code.replace(from, () => to)
  }, block)
}

/** A program that runs the README's blocks for `run` and `schedule`, with a tick every second. */
export function lockAndJobProgram(): string {
  return `
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
const holdfast = await connect('sqlite:')
async function saveInvoice(fence) {
  console.log('acquired, with fencing token', fence)
  await sleep(5000)
  console.log('releasing')
}
const sendReport = (tick) => console.log('tick', tick)
console.log('waiting for the lock')
${readmeBlock('saveInvoice(')}
${readmeBlock('schedule(', ["'30 2 * * *'", "'* * * * * *'"])}
await sleep(8000)
await holdfast.close({ finishMs: 25_000 })
`
}
