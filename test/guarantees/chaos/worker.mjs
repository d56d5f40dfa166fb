/**
 * A process whose members take locks again and again, until it is told to stop or is killed. Each
 * member has a Holdfast of its own, so that several stand for as many processes where it does not
 * matter how a process ends.
 */
import { createInterface } from 'node:readline'
import { Member, now } from './member.mjs'

const members = JSON.parse(process.argv[2]).map((settings) => new Member(settings))
const tellAll = (what, entry) => members.forEach((member) => member.note(what, entry))

for (const event of ['unhandledRejection', 'uncaughtException']) {
  process.on(event, (error) => {
    members[0].note('unhandled', { at: now(), message: `${event}: ${error}` })
  })
}

const commands = {
  /** Blocks the event loop without using the processor. */
  block({ ms }) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
  },
  stop() {
    for (const member of members) member.stopping = true
  },
}
const input = createInterface({ input: process.stdin })
input.on('line', (line) => {
  const { command, ...rest } = JSON.parse(line)
  commands[command](rest)
})

/** Says when this process did not run although it should have. */
function watchLag() {
  let beat = now()
  setInterval(() => {
    const at = now()
    if (at - beat > 30) tellAll('lag', { at, ms: at - beat - 20 })
    beat = at
  }, 20).unref()
}

watchLag()
// The first turns begin when all have loaded what they need, which stops the process for long.
await Promise.all(members.map((member) => member.open()))
await Promise.all(members.map((member) => member.serve()))
input.close()
