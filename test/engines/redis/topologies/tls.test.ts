// @module-tag redis
// @module-tag openssl
import { copyFile, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { connect, createHoldfast, EngineError, type Holdfast } from 'holdfast'
import { redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { type Certificates, makeCertificates } from '../../../support/servers/certificates.ts'
import { freePort, type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { describeServers } from '../../../support/servers/servers-under-test.ts'
import { until } from '../../../support/until.ts'

const SECRET = 'tops3cret'

describeServers('a server with TLS', (name) => {
  let certificates: Certificates
  let server: RunningServer
  let strict: RunningServer
  let port: number
  let strictPort: number
  beforeAll(async () => {
    certificates = await makeCertificates()
    port = await freePort()
    strictPort = await freePort()
    const start = async (tlsPort: number, clients: 'mutual' | 'server-only') =>
      await startServer({ server: name, args: certificates.serverArgs(tlsPort, clients) })
    server = await start(port, 'server-only')
    strict = await start(strictPort, 'mutual')
    await server.call('acl', 'setuser', 'worker', 'on', `>${SECRET}`, '~*', '&*', '+@all')
  })
  afterAll(async () => {
    await server.stop()
    await strict.stop()
    await certificates.remove()
  })

  const url = (host: string, query = '', at = port): string =>
    `rediss://worker:${SECRET}@${host}:${at}/0${query}`
  const refusal = async (...[to, options]: Parameters<typeof connect>): Promise<EngineError> => {
    const made = connect(to, { requestTimeoutMs: 300, ...options })
    const error: unknown = await made.then(
      async (holdfast) => await holdfast.close(),
      (thrown: unknown) => thrown,
    )
    expect(error).toBeInstanceOf(EngineError)
    for (let each = error; each instanceof Error; each = each.cause) {
      expect(`${each.message} ${each.stack}`).not.toContain(SECRET)
    }
    return error as EngineError
  }

  /** Takes a lock and hands it over, which needs the subscription as well. */
  async function serves(one: Holdfast): Promise<void> {
    try {
      const lease = await one.mutex('job').acquire()
      const waits = new Promise((resolve) => one.on('waiting', resolve))
      const next = one.mutex('job').acquire()
      await waits
      await lease.release()
      expect((await next).held).toBe(true)
    } finally {
      await one.close()
    }
    await until(async () => (await server.call('exists', 'holdfast:job')) === 0, {
      what: 'the lock to be free',
    })
  }

  it.each(['localhost', '127.0.0.1'])(
    'is reached at %s with a CA file in the URL',
    async (host) => {
      await serves(await connect(url(host, `?ca=${encodeURIComponent(certificates.ca)}`)))
    },
  )

  it('is reached with the CA certificate in the tls option', async () => {
    const ca = await readFile(certificates.ca)
    await serves(await connect(url('127.0.0.1'), { tls: { ca } }))
    await serves(await connect(url('127.0.0.1'), { tls: { ca: ca.toString() } }))
  })

  it('is reached with the TLS settings of a client library', async () => {
    const ca = await readFile(certificates.ca)
    const access = { username: 'worker', password: SECRET }
    const own = new Redis({ port, ...access, tls: { ca }, lazyConnect: true })
    await serves(createHoldfast({ engine: redis(own) }))
    own.disconnect()
    const other = createClient({ ...access, socket: { host: 'localhost', port, tls: true, ca } })
    await serves(createHoldfast({ engine: redis(other) }))
  })

  it('is rejected with a clear error if another CA signed its certificate', async () => {
    const error = await refusal(url('127.0.0.1', `?ca=${encodeURIComponent(certificates.otherCa)}`))
    expect(error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED', operation: 'connect' })
    expect(error.message).toMatch(/server's certificate was not accepted.*\(ca\)/)
    const cause = error.cause as Error
    expect(cause.cause).toMatchObject({ code: expect.stringMatching(/CERT|VERIFY|ISSUER/) })
    await refusal(url('127.0.0.1'))
  })

  it('is rejected if its certificate is for another hostname', async () => {
    const query = `?serverName=db.internal&ca=${encodeURIComponent(certificates.ca)}`
    const error = await refusal(url('127.0.0.1', query))
    expect(error.message).toMatch(/certificate was not accepted.*db\.internal/)
  })

  // Node.js 25 throws if SNI gets an IP address, and older versions log a warning.
  it('is verified against an IP address in serverName, without a warning', async () => {
    const warned = vi.spyOn(process, 'emitWarning')
    onTestFinished(() => warned.mockRestore())
    const named = (address: string): string =>
      url('localhost', `?serverName=${address}&ca=${encodeURIComponent(certificates.ca)}`)
    await serves(await connect(named('127.0.0.1')))
    const error = await refusal(named('127.0.0.2'))
    expect(error.message).toMatch(/certificate was not accepted.*127\.0\.0\.2/)
    expect(warned).not.toHaveBeenCalled()
  })

  it('that requires a client certificate accepts one, and causes a clear error without it', async () => {
    const { ca, cert, key } = certificates
    const files = Object.entries({ ca, cert, key }).map((pair) => pair.join('='))
    const strictUrl = `rediss://127.0.0.1:${strictPort}?${files.join('&')}`
    const one = await connect(strictUrl)
    expect((await one.mutex('job').tryAcquire())?.held).toBe(true)
    await one.close()
    const { message } = await refusal(`rediss://127.0.0.1:${strictPort}?ca=${ca}`)
    expect(message).toMatch(/requires? a client certificate/)
  })

  it('is verified with the current certificate files on each reconnect', async () => {
    const copy = join(dirname(certificates.ca), 'copy.pem')
    await copyFile(certificates.ca, copy)
    const one = await connect(url('127.0.0.1', `?ca=${copy}`), { requestTimeoutMs: 300 })
    await copyFile(certificates.otherCa, copy)
    await server.call('client', 'kill', 'type', 'normal', 'skipme', 'yes')
    /** The error message of a call, or an empty string if it succeeds. */
    const errorMessage = () =>
      one
        .mutex('job')
        .run(() => '', { timeoutMs: 0 })
        .catch((error: Error) => error.message)
    const isRefused = async () => (await errorMessage()).includes('certificate was not accepted')
    await until(isRefused, { what: 'the wrong certificate to be read' })
    await copyFile(certificates.ca, copy)
    await until(async () => (await errorMessage()) === '', { what: 'the right one to be read' })
    await one.close()
  })

  it('rejects a wrong password, which appears in no error message', async () => {
    const wrong = url('127.0.0.1', `?ca=${certificates.ca}`).replace(SECRET, `${SECRET}x`)
    expect((await refusal(wrong)).message).toContain('WRONGPASS')
  })

  it('causes a clear error if the URL does not use TLS', async () => {
    const { message } = await refusal(`redis://127.0.0.1:${port}`)
    expect(message).toMatch(/closed it without replying: it may require TLS \(use rediss:/)
  })

  it('causes a clear error if TLS is used on its plaintext port', async () => {
    const options = { commandTimeoutMs: 200, tls: { rejectUnauthorized: false } }
    const { message } = await refusal(`rediss://127.0.0.1:${server.port}`, options)
    expect(message).toMatch(/has not completed the TLS handshake; check that it uses TLS/)
  })

  it('is accepted with any certificate if rejectUnauthorized is false', async () => {
    await serves(await connect(url('127.0.0.1'), { tls: { rejectUnauthorized: false } }))
    await serves(await connect(url('127.0.0.1', '?rejectUnauthorized=false')))
    await refusal(url('127.0.0.1', '?rejectUnauthorized=true'))
  })

  it('is verified against its original hostname if the address option maps it', async () => {
    const ca = await readFile(certificates.ca)
    const hosts: string[] = []
    const address = ({ host }: { host: string }) => {
      hosts.push(host)
      return { host: '127.0.0.1', port }
    }
    await serves(await connect(url('localhost', '', server.port), { tls: { ca }, address }))
    expect(new Set(hosts)).toEqual(new Set(['localhost']))
    const other = await refusal(url('db.invalid', '', server.port), { tls: { ca }, address })
    expect(other.message).toMatch(/certificate was not accepted.*db\.invalid/)
  })

  it('is not contacted if a certificate file cannot be read', async () => {
    const missing = connect(url('127.0.0.1', '?ca=/nowhere/ca.pem'))
    await expect(missing).rejects.toThrow(TypeError)
    await expect(missing).rejects.toThrow(/names as "ca" cannot be read \(ENOENT\)/)
  })

  it.each(['redis', 'redis+cluster', 'valkey'])(
    'is not contacted if the tls option is combined with the plaintext scheme %s:',
    async (scheme) => {
      const made = connect(`${scheme}://u:${SECRET}@127.0.0.1:${server.port}`, {
        tls: { ca: SECRET },
      })
      await expect(made).rejects.toThrow(TypeError)
      await expect(made).rejects.toThrow(/The option tls requires a rediss/)
      await expect(made).rejects.not.toThrow(new RegExp(SECRET))
    },
  )
})
