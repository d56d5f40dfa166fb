import { existsSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { warn } from '../../system/warnings.ts'
import { pemProblem } from '../kit/index.ts'
import type { TlsSettings } from './tls.ts'
import { invalid, normalize, type Parameter, type UrlParameters } from './url-parameters.ts'

const [DISABLED, PREFERRED, REQUIRED, VERIFY_CA, VERIFY_IDENTITY] = [0, 1, 2, 3, 4]
/** The spellings of each level. */
const LEVELS = [
  /^(disabled?|false|0)$/,
  /^prefer(red)?$/,
  /^(required?|trust|noverify|skipverify|acceptinvalidcerts)$/,
  /^verifyca$/,
  /^(verifyidentity|verifyfull|strict|true|1)$/,
]
/** The levels for false and true in the switches of Connector/J, Rails, PyMySQL and MariaDB. */
const SWITCHES: Readonly<Record<string, readonly [number, number]>> = {
  usessl: [DISABLED, REQUIRED],
  requiressl: [PREFERRED, REQUIRED],
  verifyservercertificate: [PREFERRED, VERIFY_CA],
  sslverify: [PREFERRED, VERIFY_IDENTITY],
  sslverifycert: [PREFERRED, VERIFY_CA],
  sslverifyidentity: [PREFERRED, VERIFY_IDENTITY],
  sslverifyservercert: [PREFERRED, VERIFY_IDENTITY],
}
const MODES = ['sslmode', 'sslaccept', 'ssl', 'tls']
const FILES = ['sslca', 'sslrootcert', 'sslcert', 'sslkey', 'sslidentity']
const VERSIONS = ['tlsversion', 'tlsversions', 'enabledtlsprotocols']
const DETAILS = [...FILES, ...VERSIONS, 'sslpassword', 'sslcipher']

/** Returns the driver's `ssl` option. */
export function readTls(parameters: UrlParameters): TlsSettings | string | undefined {
  const given = parameters.all.filter(({ key }) => /ssl|tls|certificate/.test(key))
  if (given.length === 0) {
    // A pinned public key protects the password better than unverified TLS does.
    if (parameters.find('socket', 'socketpath', 'unixsocket', 'serverpublickey')) return undefined
    return { rejectUnauthorized: false, fallback: 'silent' }
  }
  const ssl = parameters.find('ssl')?.value
  const native = ssl?.startsWith('{') ? parseJson(parameters.use('ssl') as string) : undefined
  if (given.length === 1 && (native || ssl === 'Amazon RDS')) return native ?? parameters.use('ssl')
  const modes = given.filter(({ key }) => !DETAILS.includes(key))
  const level = chooseLevel(modes, parameters)
  if (level === DISABLED) return undefined
  const settings = { ...native, ...settingsFor(level, parameters) }
  const isImplied =
    modes.length === 0 ||
    (parameters.find('usessl', 'requiressl') &&
      !parameters.find('sslmode', 'verifyservercertificate'))
  if (isImplied && level > PREFERRED && !settings.verifyIdentity) {
    const unchecked = settings.rejectUnauthorized ? 'host name' : 'certificate'
    warn({
      code: 'unverified-tls',
      seen: `The MySQL URL has "${given[0]?.name}" but no ssl-mode.`,
      endangers: `The server's ${unchecked} is not verified.`,
      advice: 'Add ssl-mode=VERIFY_IDENTITY, or ssl-mode=REQUIRED to accept this.',
    })
  }
  return settings
}

/** The strongest applies, except that Connector/J's sslMode replaces its older switches. */
function chooseLevel(modes: readonly Parameter[], parameters: UrlParameters): number {
  if (modes.length === 0) return REQUIRED
  const isLegacy = ({ key }: Parameter): boolean => /^(usessl|requiressl|verifyserver)/.test(key)
  const active = parameters.find('sslmode') ? modes.filter((one) => !isLegacy(one)) : modes
  // Dropping a requirement does not turn TLS on.
  const deciding = active.filter(
    (one) => !/verify|require/.test(one.key) || levelOf(one) > PREFERRED,
  )
  const level = deciding.length === 0 ? PREFERRED : Math.max(...deciding.map(levelOf))
  for (const one of active) {
    if (levelOf(one) === level || !MODES.includes(one.key)) parameters.used.add(one.name)
  }
  return level
}

function levelOf(parameter: Parameter): number {
  const { key, value } = parameter
  if (key === 'ssl' && value.startsWith('{')) {
    const { rejectUnauthorized, verifyIdentity } = parseJson(value)
    if (rejectUnauthorized === false) return REQUIRED
    return verifyIdentity ? VERIFY_IDENTITY : VERIFY_CA
  }
  const levels = SWITCHES[key]
  if (levels && /^(false|no|0)$/i.test(value)) return levels[0]
  if (levels && /^(true|yes|1)$/i.test(value)) return levels[1]
  const level = LEVELS.findIndex((words) => words.test(normalize(value)))
  if (level < 0 || !(levels || MODES.includes(key))) throw unsupported(parameter)
  return level
}

function settingsFor(level: number, parameters: UrlParameters): TlsSettings {
  const key = readFile(parameters, 'sslkey')
  const isLenient =
    level < VERIFY_CA && parameters.find('sslaccept')?.value === 'accept_invalid_certs'
  // For Prisma, sslcert is the certificate authority.
  const authorities = ['sslca', 'sslrootcert', ...(key ? [] : ['sslcert'])]
  const ca = isLenient ? undefined : readFile(parameters, ...authorities)
  const details = Object.entries({
    ca,
    key,
    cert: key && readFile(parameters, 'sslcert'),
    pfx: readFile(parameters, 'sslidentity'),
    passphrase: parameters.find('sslkey', 'sslidentity') && parameters.use('sslpassword'),
    ciphers: parameters.use('sslcipher'),
    ...readVersions(parameters),
  }).filter(([, value]) => value !== undefined)
  return {
    ...Object.fromEntries(details),
    rejectUnauthorized: level >= VERIFY_CA || ca !== undefined,
    verifyIdentity: level === VERIFY_IDENTITY,
    ...(level === PREFERRED && details.length === 0 && { fallback: 'warn' }),
  }
}

function readVersions(parameters: UrlParameters): Record<string, string | undefined> {
  const parameter = parameters.find(...VERSIONS)
  if (parameter === undefined) return {}
  const listed = parameters.use(parameter.key)?.split(/\s*,\s*/)
  const versions = ['TLSv1.2', 'TLSv1.3'].filter((version) => listed?.includes(version))
  if (versions.length === 0) throw invalid(`needs TLSv1.2 or TLSv1.3 in "${parameter.name}"`)
  return { minVersion: versions[0], maxVersion: versions.at(-1) }
}

function unsupported({ label }: Parameter): TypeError {
  return invalid(
    `has an unsupported TLS setting in ${label}. Use ssl-mode (DISABLED, PREFERRED, REQUIRED, ` +
      'VERIFY_CA or VERIFY_IDENTITY), ssl-ca, ssl-cert and ssl-key',
  )
}

function parseJson(text: string): TlsSettings {
  try {
    return JSON.parse(text) as TlsSettings
  } catch {
    throw invalid('has invalid JSON in "ssl"')
  }
}

function readFile(parameters: UrlParameters, ...keys: string[]): Buffer | undefined {
  const parameter = parameters.find(...keys)
  if (parameter === undefined) return undefined
  const { name, key, value } = parameter
  parameters.used.add(name)
  const isInPrisma = /^ssl(cert|identity)$/.test(name) && !existsSync(value)
  let problem: string | undefined
  try {
    const contents = readFileSync(isInPrisma ? resolve('prisma', value) : value)
    problem = key === 'sslidentity' ? undefined : pemProblem(contents, key === 'sslkey')
    if (problem === undefined) return contents
  } catch (error) {
    problem = `cannot be read (${(error as { code: string }).code})`
  }
  throw invalid(`names a file in "${name}" that ${problem}`)
}
