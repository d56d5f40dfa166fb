import { AcquireTimeoutError, HoldfastError } from 'holdfast'
import { holdfast } from '../../../lib/holdfast'

/** One import runs at a time across all replicas. Others wait for up to a second. */
export async function POST(request: Request): Promise<Response> {
  try {
    return await holdfast.mutex('import').run(() => importRows(request), { timeoutMs: 1000 })
  } catch (error) {
    if (error instanceof AcquireTimeoutError) {
      return Response.json({ error: 'Another import is running.' }, { status: 409 })
    }
    if (!(error instanceof HoldfastError)) throw error
    // This replica is shutting down, or cannot reach the lock server.
    console.error(error)
    return Response.json({ error: 'Try again later.' }, { status: 503 })
  }
}

async function importRows(request: Request): Promise<Response> {
  console.log('importing')
  const rows = (await request.json()) as unknown[]
  return Response.json({ imported: rows.length })
}
