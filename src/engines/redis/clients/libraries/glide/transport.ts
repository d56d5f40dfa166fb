import { loadPackage } from '../../../../../system/packages.ts'
import type { DatabaseReading } from '../../base/client-database.ts'
import { defined } from '../../base/defined.ts'
import type { Address, Transport, TransportOptions } from '../../base/transport.ts'
import { ClusterTransport } from '../../cluster/transport.ts'
import { ServerTransport } from '../../connection/server-transport.ts'
import { resolvePassword } from '../../protocol/access.ts'
import type { Dial } from '../../protocol/connection.ts'
import { queryDatabase } from '../database-query.ts'
import { GlideConnection } from './connection.ts'
import { isNoPrimaryError } from './errors.ts'
import type { Config, Factory, Glide, Library } from './types.ts'

/** Makes a standalone client accept a replica, since GLIDE 2.4. */
const STATIC_DISCOVERY = 1

/** A `GlideClient` or `GlideClusterClient` from Valkey GLIDE 2.3 or newer. */
export interface GlideLikeClient {
  customCommand(...args: never[]): unknown
  close(...args: never[]): unknown
}

/** Creates a transport on new GLIDE clients, with the configuration of the user's client. */
export function glideTransport(client: GlideLikeClient, options: TransportOptions): Transport {
  rejectAddressOption(options)
  configOf(client)
  const config = async (): Promise<Config> => await withAccess(configOf(client), options)
  const { constructor } = client
  const Client = constructor as unknown as Factory
  if (!('ssubscribe' in client)) {
    // The client's constructor is available even if bundling prevents importing the package.
    const loadClasses = () => ({ Client, ...loadBatch() })
    const dial: Dial = (listener) =>
      new GlideConnection(listener, options, config, loadClasses, 'subscribe')
    const dials = { dialCommands: dial, dialSubscriptions: dial }
    const readDatabase = (): DatabaseReading => readGlideDatabase(client, options)
    return new ServerTransport(
      { client: 'valkey-glide', topology: 'single', keyPrefix: '', readDatabase, ...dials },
      options,
    )
  }
  // Use a standalone client per node, because the Cluster client hides which node is down.
  const loadStandalone = () => {
    const { GlideClient, Batch } = loadLibrary()
    return { Client: acceptingReplicas(GlideClient), Batch }
  }
  return new ClusterTransport(
    {
      client: 'valkey-glide',
      keyPrefix: '',
      seeds: () => configOf(client).addresses.map(({ host, port = 6379 }) => ({ host, port })),
      translate: (address) => address,
      dial: (node: Address) => (listener) => {
        const nodeConfig = async (): Promise<Config> => ({ ...(await config()), addresses: [node] })
        return new GlideConnection(listener, options, nodeConfig, loadStandalone)
      },
      // The standalone client does not support SSUBSCRIBE.
      dialSubscriptions: (listener) =>
        new GlideConnection(listener, options, config, () => ({ Client }), 'ssubscribe'),
    },
    options,
  )
}

function readGlideDatabase(client: GlideLikeClient, { clock }: TransportOptions): DatabaseReading {
  return queryDatabase(client, clock, {
    used: Number(configOf(client).databaseId ?? 0),
    send: async () => await (client as Glide).customCommand(['CLIENT', 'INFO']),
    // A disconnected client times out like a blocked one, on which retries would delay every call.
    isFinal: () => true,
  })
}

/** A replica may be the only seed. Static discovery comes second, as it hides a wrong password. */
function acceptingReplicas(Client: Factory): Factory {
  return {
    async createClient(config) {
      try {
        return await Client.createClient(config)
      } catch (error) {
        if (!isNoPrimaryError(error)) throw error
        return await Client.createClient({ ...config, nodeDiscoveryMode: STATIC_DISCOVERY })
      }
    },
  }
}

function rejectAddressOption({ access }: TransportOptions): void {
  if (access?.address === undefined) return
  throw new TypeError(
    'The option address is not supported with a Valkey GLIDE client, which opens its own ' +
      'connections. Set addressResolver on the GLIDE client instead.',
  )
}

/** Overrides the client's configuration with the access options. */
async function withAccess(config: Config, { access = {} }: TransportOptions): Promise<Config> {
  const { username, database } = access
  const password = await resolvePassword(access)
  const isUnchanged = username === undefined && password === undefined
  const credentials = isUnchanged
    ? config.credentials
    : { ...config.credentials, ...defined({ username, password }) }
  return { ...config, credentials, databaseId: database ?? config.databaseId }
}

function loadBatch(): Partial<Pick<Library, 'Batch'>> {
  try {
    return { Batch: loadLibrary().Batch }
  } catch {
    return {}
  }
}

function configOf(client: GlideLikeClient): Config {
  const { config } = client as { config?: Partial<Config> }
  if (!Array.isArray(config?.addresses)) {
    throw new TypeError(
      'redis() was given a Valkey GLIDE client whose configuration cannot be read, so ' +
        'Holdfast cannot open its own connections. Use @valkey/valkey-glide 2.3 or newer.',
    )
  }
  if (!('subscribe' in client)) {
    throw new TypeError(
      'redis() was given a Valkey GLIDE client that does not support dynamic ' +
        'subscriptions. Use @valkey/valkey-glide 2.3 or newer.',
    )
  }
  return config as Config
}

function loadLibrary(): Library {
  return loadPackage('@valkey/valkey-glide') as Library
}
