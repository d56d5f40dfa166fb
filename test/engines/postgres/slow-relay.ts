import { onTestFinished } from 'vitest'
import { startRelay } from '../../../scripts/servers/relay.mjs'

/** Puts a database behind a relay that, like a pooler, delays statements but not logins. */
export async function behindSlowRelay(target: string) {
  const relay = await startRelay(Number(new URL(target).port), ({ toServer }) => {
    let sent = Promise.resolve()
    return {
      fromClient(bytes) {
        const text = bytes.toString()
        // The first message of a statement is Query or Parse.
        const turn = /^[QP]\0/.test(text) ? slow.delay?.(text) : undefined
        sent = Promise.all([sent, turn]).then(() => toServer(bytes))
      },
    }
  })
  onTestFinished(() => relay[Symbol.asyncDispose]())
  const slow = Object.assign(relay, {
    url: relay.urlFor(target),
    /** A statement waits for the returned promise, and is dropped if its client disconnects. */
    delay: undefined as ((statement: string) => Promise<unknown> | undefined) | undefined,
  })
  return slow
}
