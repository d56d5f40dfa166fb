// A chat route for Hono that answers one message at a time.
// Read docs/guides/streamed-responses.md before you copy it.
import type { Holdfast } from 'holdfast'
import type { Context } from 'hono'
import { streamSSE } from 'hono/streaming'

interface Chat {
  id: string
  answer(messages: string[], signal: AbortSignal): AsyncIterable<string>
  load(): Promise<string[]>
  save(messages: string[]): Promise<void>
}

export function chatRoute(holdfast: Holdfast, c: Context, chat: Chat, message: string) {
  const mutex = holdfast.mutex(`chat:${chat.id}`, { maxHoldMs: 600_000, timeoutMs: 60_000 })
  // Pass streamSSE no error handler: with one, Hono sends the error's message to the browser.
  return streamSSE(c, async (stream) => {
    try {
      await mutex.run(
        async (lease) => {
          const messages = [...(await chat.load()), message]
          let reply = ''
          for await (const data of chat.answer(messages, lease.signal)) {
            if (stream.aborted) break
            reply += data
            stream.writeSSE({ data }).catch(console.error) // Do not wait for the client.
          }
          lease.assertHeld()
          await chat.save([...messages, reply])
        },
        { signal: c.req.raw.signal },
      )
    } catch (error) {
      console.error(error)
      await stream.writeSSE({ event: 'error', data: 'The reply failed.' })
    }
  })
}
