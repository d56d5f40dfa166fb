/** Projects that already depend on an old client library. */
import { begin, install } from './kit.mjs'

/** An old client must not block installation, and is accepted or rejected with a reason. */
const older = (
  /** @type {string} */ client,
  /** @type {string} */ make,
  says = /redis\(\) was given .+ (Pass|Use) /,
) => ({
  name: `beside ${client}`,
  steps: [begin, `${install} ${client}`, `${install} $TARBALL`, 'files', 'node try.cjs'],
  files: {
    'try.cjs': `
const { redis } = require('holdfast/redis')
// Some clients connect on construction, so give them a server that never replies.
const server = require('node:net').createServer().listen(0, '127.0.0.1', () => {
  const { port } = server.address()
  const client = ${make}
  try { redis(client); console.log('taken') } catch (error) { console.log(error.message) }
  process.exit()
})
`,
  },
  says,
  never: /ERESOLVE/,
})

/** @type {import('./kit.mjs').Project[]} */
export const clients = [
  older('redis@3', `require('redis').createClient({ host: '127.0.0.1', port })`),
  older('redis@4', `require('redis').createClient({ socket: { host: '127.0.0.1', port } })`),
  older(
    'ioredis@4',
    `new (require('ioredis'))({ host: '127.0.0.1', port, lazyConnect: true })`,
    /taken/,
  ),
  older(
    '@valkey/valkey-glide@1',
    `Object.assign(Object.create(require('@valkey/valkey-glide').GlideClient.prototype), {})`,
  ),
]
