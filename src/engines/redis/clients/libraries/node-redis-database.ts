import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { type Clock, sleep } from '../../../../core/contract/clock.ts'
import { responsiveNow } from '../../../../core/timing/timeout.ts'
import type { DatabaseReading, ReadDatabase } from '../base/client-database.ts'
import { isBeingQueried, MAX_WAIT_MS, queryDatabase } from './database-query.ts'

/** Since version 5.12, node-redis publishes each command here, with the database that it selected. */
const COMMAND_CHANNEL = 'tracing:node-redis:command:start'

const POLL_MS = 10

/** Clients that did not become ready in time. No later call waits for that again. */
const slowClients = new WeakSet<object>()

/** A standalone node-redis client. The other kinds have no `select()`. */
export interface StandaloneClient {
  readonly isOpen: boolean
  readonly isReady: boolean
  readonly options?: { readonly database?: number }
  sendCommand(args: readonly string[]): Promise<unknown>
}

/**
 * The client's `close()` waits for every command, and a written one cannot be withdrawn. So the
 * request is sent only right after the server has replied, to Holdfast or to the client's handshake.
 */
export function nodeRedisDatabaseReader(client: StandaloneClient, clock: Clock): ReadDatabase {
  const read = () => readDatabase(client, clock)
  return (reachServer) =>
    client.isReady && !isBeingQueried(client) ? reachServer().then(read) : read()
}

function readDatabase(client: StandaloneClient, clock: Clock): DatabaseReading | undefined {
  if (!client.isOpen || (!client.isReady && slowClients.has(client))) return undefined
  let wasSent = false
  return queryDatabase(client, clock, {
    // node-redis also accepts a string, as from an environment variable.
    used: Number(client.options?.database ?? 0),
    async send(reading) {
      wasSent = client.isReady || (await becomesReady(client, clock))
      return wasSent ? await sendClientInfo(client, reading) : ''
    },
    // A connected server would refuse a retry too.
    isFinal: () => wasSent && client.isReady,
  })
}

/**
 * Polls, because removing a listener from one of node-redis's proxy objects can detach others. That
 * also lets a `select()` that directly follows `await client.connect()` come first.
 */
async function becomesReady(client: StandaloneClient, clock: Clock): Promise<boolean> {
  const deadline = responsiveNow(clock) + MAX_WAIT_MS
  while (client.isOpen && responsiveNow(clock) < deadline) {
    if (client.isReady) return true
    await sleep(clock, POLL_MS)
  }
  slowClients.add(client)
  return false
}

/**
 * The server's reply also covers a `select()` that is still queued. The library's record covers a
 * client that is blocked or subscribed, or may not call CLIENT INFO.
 */
function sendClientInfo(client: StandaloneClient, reading: DatabaseReading): Promise<unknown> {
  const onCommand = (context: unknown): void => {
    const database = Number((context as { database?: unknown }).database)
    if (Number.isInteger(database)) reading.selected ??= database
  }
  // The context is published synchronously, so no other client's command can be mistaken for it.
  subscribe(COMMAND_CHANNEL, onCommand)
  try {
    return client.sendCommand(['CLIENT', 'INFO'])
  } finally {
    unsubscribe(COMMAND_CHANNEL, onCommand)
  }
}
