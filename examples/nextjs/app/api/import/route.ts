import { AcquireTimeoutError, HoldfastError } from 'holdfast'
import { holdfast } from '../../../lib/holdfast'

/** One import runs at a time across all replicas. Others wait for up to a second. */
export async function POST(request: Request): Promise<Response> {
  const mutex = holdfast.mutex('import', { timeoutMs: 1000, maxHoldMs: 20_000 })
  try {
    return await mutex.run(() => importRows(request))
  } catch (error) {
    if (error instanceof AcquireTimeoutError) {
      return Response.json({ error: 'Another import is running.' }, { status: 409 })
    }
    if (!(error instanceof HoldfastError)) throw error
    // This replica cannot reach the lock server.
    console.error(error)
    return Response.json({ error: 'Try again later.' }, { status: 503 })
  }
}

async function importRows(request: Request): Promise<Response> {
  console.log('importing')
  const rows = (await request.json()) as unknown[]
  return Response.json({ imported: rows.length })
}
