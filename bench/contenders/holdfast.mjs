import { subscribe } from 'node:diagnostics_channel'
import { against, entryPoint, libraryFolder } from '../suite/library.mjs'

export const HOLDFAST = 'Holdfast'
export const HANDOVER = `${HOLDFAST}, handover`
export const WAIT = `${HOLDFAST}, wait`
export const DIRECT = `${HOLDFAST}, direct`
export const HASH_TAG = `${HOLDFAST}, hash tag`
export const ONCE = `${HOLDFAST}, once`

/** @returns {Promise<import('./index.mjs').Client>} */
async function open({ build, url, ttlMs, settings }, lockOptions) {
  const { connect } = await import(entryPoint(build))
  const holdfast = await connect(url, { ...settings, ...(ttlMs && { ttlMs }) })
  // A new server looks like one that has lost its data, so it starts with a recovery pause.
  if (settings?.afterFailover) await holdfast.endRecovery()
  return {
    holdfast,
    lock(name) {
      const mutex = holdfast.mutex(name, lockOptions)
      return { acquire: () => mutex.acquire(), release: (lease) => lease.release() }
    },
    close: () => holdfast.close(),
  }
}

/** Uses `run`. Only a callback that reads its signal pays for creating and aborting one. */
async function openForCallback(options, work, settings) {
  const client = await open({ ...options, settings })
  const lock = (name) => {
    const mutex = client.holdfast.mutex(name)
    return { acquire: () => mutex.run(work), release: () => {} }
  }
  return { ...client, lock }
}

const ignoreSignal = () => {}
const checkSignal = ({ signal }) => signal.throwIfAborted()

const callbacks = [
  { suffix: ', run', work: ignoreSignal },
  { suffix: ', run, abortOnRelease', work: ignoreSignal, settings: { abortOnRelease: true } },
  { suffix: ', run with a signal', work: checkSignal },
  {
    suffix: ', run with a signal, abortOnRelease',
    work: checkSignal,
    settings: { abortOnRelease: true },
  },
].map(({ suffix, work, settings }) => ({
  engine: 'memory',
  suffix,
  connect: (options) => openForCallback(options, work, settings),
  compared: settings === undefined,
}))

export const CALLBACK_CONTENDERS = callbacks.map(({ suffix }) => `${HOLDFAST}${suffix}`)

/** Each call has a new key. Results expire during the run, so that writes also delete them. */
async function openForOnce(options) {
  const client = await open(options)
  let calls = 0
  const lock = (name) => ({
    acquire: () => client.holdfast.once(`${name}:${calls++}`, () => 'done', { keepMs: 2000 }),
    release: () => {},
  })
  return { ...client, lock }
}

function openWithSubscriber(options) {
  for (const channel of ['acquire', 'hold', 'renew']) {
    subscribe(`tracing:holdfast:${channel}:asyncEnd`, () => {})
  }
  return open(options)
}

async function openInstrumented(options) {
  const { instrument } = await import(entryPoint(options.build, './opentelemetry'))
  instrument()
  return await open(options)
}

const ENGINES = [
  'redis',
  'cluster',
  'quorum',
  'postgres',
  'sqlite',
  'mysql',
  'mariadb',
  'mongodb',
  'memory',
]

/** `--against` adds its builds to the configurations that are `compared`. */
const configurations = [
  ...ENGINES.map((engine) => ({ engine, suffix: '', connect: open, compared: true })),
  {
    engine: 'redis',
    suffix: ', wait',
    connect: (options) => open({ ...options, settings: { afterFailover: 'wait' } }),
    compared: true,
  },
  // Bypasses the scenario's proxy, so that both paths are measured in the same rounds.
  {
    engine: 'redis',
    suffix: ', direct',
    connect: (options) => open({ ...options, url: options.directUrl }),
  },
  {
    engine: 'cluster',
    suffix: ', hash tag',
    connect: (options) => open({ ...options, settings: { prefix: '{app}:' } }),
    compared: true,
  },
  ...ENGINES.map((engine) => ({
    engine,
    suffix: ', handover',
    connect: (options) => open(options, { handover: true }),
  })),
  ...callbacks,
  { engine: 'postgres', suffix: ', once', connect: openForOnce, compared: true },
  { engine: 'memory', suffix: ', idle subscriber', connect: openWithSubscriber },
  { engine: 'memory', suffix: ', OpenTelemetry without an SDK', connect: openInstrumented },
]

/** @type {import('./index.mjs').Contender[]} */
export const holdfastContenders = configurations.flatMap(
  ({ engine, suffix, connect, compared }) => {
    const name = `${HOLDFAST}${suffix}`
    const using = (build) => ({ engine, build, open: (options) => connect({ ...options, build }) })
    return [
      { ...using(libraryFolder), name, kind: 'holdfast', withDefaults: suffix && HOLDFAST },
      ...(compared ? against : []).map(({ folder, label }) => ({
        ...using(folder),
        name: `${HOLDFAST} ${label}${suffix}`,
        kind: 'against',
        counterpart: name,
        withDefaults: suffix && `${HOLDFAST} ${label}`,
      })),
    ]
  },
)
