import { AcquireTimeoutError } from 'holdfast'
import { holdfast } from '../../../lib/holdfast'

/** One import runs at a time across all replicas. Others wait for up to a second. */
export async function POST(request: Request): Promise<Response> {
  try {
    return await holdfast.mutex('import').run(() => importRows(request), { timeoutMs: 1000 })
  } catch (error) {
    if (!(error instanceof AcquireTimeoutError)) throw error
    return Response.json({ error: 'Another import is running.' }, { status: 409 })
  }
}

async function importRows(request: Request): Promise<Response> {
  console.log('importing')
  const rows = (await request.json()) as unknown[]
  return Response.json({ imported: rows.length })
}
