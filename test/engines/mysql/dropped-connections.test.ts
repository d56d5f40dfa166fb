// @module-tag isolated
// @module-tag mysql
// @module-tag mariadb
// @module-tag openssl
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { createConnection, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import type { Engine } from 'holdfast'
import { mysql } from 'holdfast/mysql'
import { createPool, type PoolOptions } from 'mysql2/promise'
import { afterAll, expect, it, onTestFinished, vi } from 'vitest'
import { startRelay } from '../../../scripts/servers/relay.mjs'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { startProxy } from '../../support/network/proxy.ts'
import { Program } from '../../support/processes/program.ts'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { describeRepeats } from '../../support/repeats.ts'
import { makeCertificates } from '../../support/servers/certificates.ts'
import { until } from '../../support/until.ts'
import { RECORD } from '../records/support.ts'
import { describeFlavors, openConnection, openEngine } from './support.ts'

const certificates = await makeCertificates()
afterAll(() => certificates.remove())

const HASTY = { commandTimeoutMs: 300, connectTimeoutMs: 60_000 }

/** Collects the sockets that this process connects to a port from now on. */
function watchSockets(port: number) {
  const all: Socket[] = []
  const onSocket = (message: unknown): void => {
    const { socket } = message as { socket: Socket }
    socket.once('connect', () => socket.remotePort === port && all.push(socket))
  }
  subscribe('net.client.socket', onSocket)
  onTestFinished(() => void unsubscribe('net.client.socket', onSocket))
  return { open: () => all.filter((socket) => !socket.destroyed) }
}

/** A proxy whose stalled connections never deliver anything again, not even their end. */
async function startStallingProxy(targetPort: number) {
  const proxy = await startProxy({ targetPort, opaque: true })
  onTestFinished(() => proxy.stop())
  let isStalling = false
  proxy.blackHole('requests', () => isStalling)
  /** Stalls the connections that send anything during a call, which must time out. */
  const stall = async (call: () => Promise<unknown>): Promise<void> => {
    isStalling = true
    await expect(call()).rejects.toThrow('reply')
    isStalling = false
  }
  return { proxy, stall, url: `mysql://holdfast@127.0.0.1:${proxy.port}/app` }
}

function untilServed(engine: Engine): Promise<boolean> {
  return until(async () => (await engine.inspect('free')) === null, { what: 'a reply' })
}

function openWithPool(settings: PoolOptions): Engine {
  const pool = createPool(settings)
  const engine = mysql(pool, HASTY)
  onTestFinished(async () => void (await Promise.all([engine.close(), pool.end()])))
  return engine
}

describeFlavors(
  ({ server, database }) => {
    describeRepeats(['REQUIRED', 'DISABLED'], 'with ssl-mode=%s', (mode) => {
      const tls = `?ssl-mode=${mode}`

      it('keeps half-closed sockets open until the server has ended their sessions', async () => {
        const { name, url } = await database()
        await openEngine(url).whenConnected?.()
        const admin = await openConnection(server().rootUrl)
        await admin.query(`CREATE USER ${name}`)
        await admin.query(`GRANT ALL ON ${name}.* TO ${name}`)
        const sessions = async () => {
          const list = 'SELECT 1 FROM information_schema.PROCESSLIST WHERE USER = ?'
          return ((await admin.query(list, [name]))[0] as unknown[]).length
        }
        const logged = vi.spyOn(console, 'error')
        onTestFinished(() => logged.mockRestore())
        const sockets = watchSockets(server().port)
        const engine = openEngine(url.replace('holdfast@', `${name}@`) + tls, {
          commandTimeoutMs: 1000,
        })
        // A socket that has sent this long prefix is no longer connecting.
        const list = () => engine.list({ prefix: 'x'.repeat(10_000), limit: 1 })
        const burst = () => Promise.all(Array.from({ length: 5 }, list))
        const ready = () => sockets.open().filter(({ bytesWritten }) => bytesWritten > 10_000)
        await until(async () => (await burst().then(ready)).length === 5, { what: 'a full pool' })
        const used = ready()

        server().freeze()
        onTestFinished(() => server().thaw())
        // A thread of the server can still reply just after the signal.
        await until(
          () =>
            list().then(
              () => false,
              (error) => /reply/.test(`${error}`),
            ),
          { what: 'a timeout' },
        )
        await sleep(1)
        expect(used.filter((socket) => socket.destroyed)).toEqual([])

        server().thaw()
        await until(() => used.every((socket) => socket.destroyed), {
          what: 'the sockets to close',
        })
        await until(async () => (await sessions()) === 0, { what: 'the sessions to end' })
        await untilServed(engine)
        expect(logged).not.toHaveBeenCalled()
      })

      it('keeps only the latest 20 outside the pool, until close()', async () => {
        const { proxy, stall, url } = await startStallingProxy(server().port)
        const sockets = watchSockets(proxy.port)
        const engine = openEngine(`${url}${tls}&connection_limit=1`, {
          ...HASTY,
          commandTimeoutMs: 100,
        })
        await untilServed(engine)
        const first = sockets.open()
        const drop = () => untilServed(engine).then(() => stall(() => engine.inspect('a')))
        for (let round = 0; round < 21; round++) await drop()
        // Under load, a connection that was not stalled can time out too, and displace one that was.
        const countAfterDrop = async () => {
          await drop()
          // A TLS socket closes its TCP socket in the next turn of the event loop.
          await sleep(1)
          return sockets.open().length
        }
        await until(async () => (await countAfterDrop()) === 20, { what: '20 sockets' })
        expect(first.filter((socket) => !socket.destroyed)).toEqual([])

        await engine.close()
        await until(() => sockets.open().length === 0, { what: 'every socket to close' })
      })

      it('lets the process exit without close()', async () => {
        const proxy = await startProxy({ targetPort: server().port, opaque: true })
        onTestFinished(() => proxy.stop())
        const script = fileURLToPath(new URL('unclosed.mjs', import.meta.url))
        const url = `mysql://holdfast@127.0.0.1:${proxy.port}/app${tls}&connection_limit=1`
        await using program = new Program(script, [await compiledLibrary(), url])
        await program.waitForLine(/^served$/, 60_000)
        proxy.blackHole('requests')
        await until(() => program.child.exitCode !== null, { what: 'the process to exit' })
        expect(await program.end()).toBe(0)
        expect(program.lines).toEqual(['served', 'failed'])
      })

      it('does not download a large reply that has timed out', async () => {
        const { url } = await database()
        const [writer, entry] = [openEngine(url), queueEntry('large')]
        await acquire(writer, entry)
        await writer.records?.write(entry, { ...RECORD, value: 'x'.repeat(2_000_000) })
        const proxy = await startProxy({ targetPort: server().port, opaque: true })
        onTestFinished(() => proxy.stop())
        const sockets = watchSockets(proxy.port)
        const proxied = url.replace(`:${server().port}`, `:${proxy.port}`)
        const engine = openEngine(`${proxied}${tls}&connection_limit=1`, HASTY)
        await untilServed(engine)
        const socket = sockets.open().at(-1) as Socket
        proxy.blackHole('replies')
        await expect(engine.records?.read('result', 'large')).rejects.toThrow('reply')
        proxy.heal()
        await until(() => socket.destroyed, { what: 'the socket to close' })
        expect(socket.bytesRead).toBeLessThan(1_000_000)
      })

      it('does not finish sending a large request that has timed out', async () => {
        const { url } = await database()
        const sockets = watchSockets(server().port)
        const engine = openEngine(`${url}${tls}&connection_limit=1`, { commandTimeoutMs: 1000 })
        await untilServed(engine)
        const socket = sockets.open().at(-1) as Socket
        server().freeze()
        onTestFinished(() => server().thaw())
        // The request must exceed the kernel's buffers.
        const prefix = 'x'.repeat(8_000_000)
        await expect(engine.list({ prefix, limit: 1 })).rejects.toThrow('reply')
        await until(() => socket.destroyed, { what: 'the socket to close' })
      })

      it('destroys a tunnel, which could keep the process alive', async () => {
        const { proxy, stall, url } = await startStallingProxy(server().port)
        const tunnels: Duplex[] = []
        const stream = () => {
          const socket = createConnection(proxy.port, proxy.host)
          // @ts-expect-error Node accepts a pair of its own streams, but the types list only web streams.
          tunnels.push(Duplex.from({ readable: socket, writable: socket }))
          return tunnels.at(-1)
        }
        const ssl = mode === 'REQUIRED' ? { ssl: { rejectUnauthorized: false } } : {}
        const engine = openWithPool({ uri: url, stream, ...ssl })
        await untilServed(engine)
        await stall(() => engine.inspect('a'))
        await until(() => tunnels.every((one) => one.destroyed), { what: 'the tunnels to close' })
      })
    })

    it('leaves a session alone once a proxy has passed it to the application', async () => {
      await openEngine(server().url).whenConnected?.()
      const session = createConnection(server().port, '127.0.0.1')
      onTestFinished(() => void session.destroy())
      let greeting: Buffer | undefined
      let toOwner: ((bytes: Buffer) => void) | undefined
      session.on('data', (bytes: Buffer) => {
        greeting ??= bytes
        toOwner?.(bytes)
      })
      await until(() => greeting, { what: 'the handshake' })
      let next: 'log in' | 'reuse' | 'another session' = 'log in'
      let isStalled = false
      await using relay = await startRelay(server().port, (link) => {
        if (next === 'another session') return undefined
        let isLoginDue = next === 'reuse'
        next = 'another session'
        toOwner = link.toClient
        link.toClient(greeting as Buffer)
        return {
          fromServer() {},
          fromClient(bytes) {
            // An OK packet
            if (isLoginDue) link.toClient(Buffer.from('0700000200000002000000', 'hex'))
            else if (!isStalled) session.write(bytes)
            isLoginDue = false
          },
        }
      })
      const url = relay.urlFor(server().url)
      const engine = openEngine(`${url}?ssl-mode=DISABLED&connection_limit=1`, {
        commandTimeoutMs: 2000,
      })
      await untilServed(engine)
      isStalled = true
      await expect(engine.inspect('a')).rejects.toThrow('reply')
      isStalled = false

      next = 'reuse'
      const application = await openConnection(url)
      await application.query('BEGIN')
      await untilServed(engine)
      await engine.close()
      // Only Holdfast sets this variable, so it identifies the session.
      const [settings] = await application.query(`SELECT @@sql_select_limit = 1000000 AS isReused,
        @@wait_timeout = @@GLOBAL.wait_timeout AS hasDefaultTimeout`)
      expect(settings).toEqual([{ isReused: 1, hasDefaultTimeout: 1 }])
      await application.query('COMMIT')
    })
  },
  [`--ssl-cert=${certificates.cert}`, `--ssl-key=${certificates.key}`],
)
