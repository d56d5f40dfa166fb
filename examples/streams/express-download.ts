// An Express route that streams one export per user at a time.
// Read docs/guides/streamed-responses.md before you copy it.
import { pipeline } from 'node:stream/promises'
import type { Request, Response } from 'express'
import type { Holdfast } from 'holdfast'

interface Export {
  user: string
  rows(signal: AbortSignal): AsyncIterable<string>
}

export async function exportRoute(holdfast: Holdfast, req: Request, res: Response, file: Export) {
  if (req.method === 'HEAD') return void res.sendStatus(405) // It would read every row.
  res.type('csv').setTimeout(60_000)
  try {
    const mutex = holdfast.mutex(`export:${file.user}`, { maxHoldMs: 600_000 })
    // End the response only after tryRun, which rejects if the lease was lost.
    const { ran } = await mutex.tryRun(
      ({ signal }) => pipeline(file.rows(signal), res, { end: false }),
      { timeoutMs: 0 },
    )
    if (ran) res.end()
    else res.sendStatus(409)
  } catch (error) {
    console.error(error)
    if (res.headersSent) res.destroy()
    else res.sendStatus(500)
  }
}
