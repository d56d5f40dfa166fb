/**
 * An HTTP API that reads the fencing token from a header and rejects stale writes:
 *
 *   node examples/fencing/http-api-server.mjs 8080
 *
 * This one keeps its data in memory. With a database, store `fence` beside `body` and check it in
 * the same transaction.
 */
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'

const reports = new Map()

const server = createServer(async (request, response) => {
  const { method, url } = request
  if (method === 'GET') {
    const report = reports.get(url)
    response.writeHead(report ? 200 : 404).end(report?.body)
    return
  }
  const body = await text(request)
  const fence = Number(request.headers['x-fence'])
  if (method !== 'PUT' || !Number.isSafeInteger(fence) || fence < 1) {
    response.writeHead(400).end('PUT with a header x-fence')
    return
  }
  // The check and the write are atomic, because nothing is awaited between them.
  const seen = reports.get(url)?.fence ?? 0
  if (fence < seen) {
    response.writeHead(409).end(`fence ${fence} is older than ${seen}`)
    return
  }
  reports.set(url, { body, fence })
  response.writeHead(204).end()
})

server.listen(Number(process.argv[2] ?? 8080), '127.0.0.1', () => {
  console.log(`listening on http://127.0.0.1:${server.address().port}`)
})
process.once('SIGTERM', () => server.close())
