import { AcquireTimeoutError, HoldfastError, type Lease } from 'holdfast'
import { holdfast } from '../../../lib/holdfast'

/** One import runs at a time across all replicas. Others wait for up to a second. */
export async function POST(request: Request): Promise<Response> {
  const options = { timeoutMs: 1000, maxHoldMs: 600_000 }
  const mutex = holdfast.mutex('import', options)
  try {
    return await mutex.run((lease) => importRows(request, lease))
  } catch (error) {
    if (error instanceof AcquireTimeoutError && !error.recovery) {
      return Response.json({ error: 'Another import is running.' }, { status: 409 })
    }
    if (!(error instanceof HoldfastError)) throw error
    // This replica cannot reach the lock server, or that server is recovering.
    console.error(error)
    return Response.json({ error: 'Try again later.' }, { status: 503 })
  }
}

async function importRows(request: Request, lease: Lease): Promise<Response> {
  console.log('importing')
  // A stalled upload must not keep the lock until maxHoldMs.
  const upload = { signal: AbortSignal.timeout(20_000) }
  const body = request.body?.pipeThrough(new TransformStream(), upload)
  const rows = (await new Response(body).json()) as unknown[]
  lease.assertHeld() // before each write
  return Response.json({ imported: rows.length })
}
