// A TCP proxy to a local server.
import { createConnection, createServer } from 'node:net'

const { target } = JSON.parse(process.argv[2])

function forward(from, to) {
  from.setNoDelay(true)
  from.on('data', (chunk) => to.write(chunk))
  from.on('error', () => {})
  from.on('close', () => to.destroy())
}

const listener = createServer((client) => {
  const server = createConnection(target, '127.0.0.1')
  forward(client, server)
  forward(server, client)
})
listener.listen(0, '127.0.0.1', () => process.send(listener.address().port))
process.on('disconnect', () => process.exit())
