// A route for Next.js or Hono that streams one export per user at a time.
// Read docs/guides/streamed-responses.md before you copy it.
import { addAbortListener } from 'node:events'
import type { Holdfast } from 'holdfast'

interface Export {
  user: string
  rows(signal: AbortSignal): AsyncIterable<string>
}

export async function exportRoute(holdfast: Holdfast, request: Request, file: Export) {
  if (request.method === 'HEAD') return new Response(null, { status: 405 })
  const mutex = holdfast.mutex(`export:${file.user}`, { maxHoldMs: 600_000 })
  let fail = () => {}
  const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>({
    start(controller) {
      fail = () => controller.error(new Error('The export stopped.'))
    },
  })
  const writer = writable.getWriter()
  return new Promise<Response>((respond) => {
    mutex
      .tryRun(
        async ({ signal }) => {
          // These end a write that is waiting for the client.
          addAbortListener(signal, fail)
          addAbortListener(request.signal, fail)
          respond(new Response(readable, { headers: { 'Content-Type': 'text/csv' } }))
          for await (const row of file.rows(signal)) await writer.write(Buffer.from(row))
        },
        { timeoutMs: 0, signal: request.signal, abortOnRelease: false },
      )
      .then(({ ran }) => (ran ? writer.close() : respond(new Response(null, { status: 409 }))))
      .catch((error) => {
        console.error(error)
        respond(new Response(null, { status: 500 })) // No effect once the download has started.
        fail()
      })
  })
}
