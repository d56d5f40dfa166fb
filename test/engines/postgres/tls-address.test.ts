// @module-tag postgresql
// @module-tag older-drivers
// @module-tag linux
// @module-tag isolated
import { chmod, chown, copyFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { connect } from 'holdfast'
import { registerDrivers } from 'holdfast/drivers'
import current from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { olderDriver } from '../../support/package/ecosystem.ts'
import { makeCertificates } from '../../support/servers/certificates.ts'
import { startPostgres } from '../../support/servers/postgres.ts'

it('verifies a certificate against the IP address in the URL, whatever the version of pg', async () => {
  // It names localhost and 127.0.0.1, but the server also has another address.
  const certificates = await makeCertificates()
  onTestFinished(() => certificates.remove())
  await using server = await startPostgres({ settings: ['listen_addresses=127.0.0.1,127.0.0.2'] })
  const { uid, gid } = await stat(server.data)
  for (const [from, name] of [
    [certificates.cert, 'server.crt'],
    [certificates.key, 'server.key'],
  ] as const) {
    const file = join(server.data, name)
    await copyFile(from, file)
    await chown(file, uid, gid)
    await chmod(file, 0o600)
  }
  await writeFile(join(server.data, 'postgresql.auto.conf'), 'ssl = on\n')
  await server.stop('shutdown')
  await server.start()
  const url = `${server.url}?sslmode=verify-full&sslrootcert=${certificates.ca}`
  for (const pg of [current, olderDriver('pg') as object]) {
    registerDrivers({ pg })
    await (await connect(url)).close()
    await expect(connect(url.replace('127.0.0.1', '127.0.0.2'))).rejects.toThrow(
      /certificate was not accepted.*127\.0\.0\.2/,
    )
  }
})
