import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import pg from 'pg'
import { moment } from './crew.ts'
import { between, type Fault, oneOf, RECONNECT_MS, type Scene, type Struck } from './fault.ts'

const run = promisify(execFile)

/** What a start after a crash takes on a busy machine. */
const START_MS = 3000

function postgresOf({ ground }: Scene): NonNullable<Scene['ground']['postgres']> {
  if (ground.postgres === undefined) throw new Error('there is no PostgreSQL')
  return ground.postgres
}

/** Lets something go on for a while on a connection that leads past the pooler. */
async function connected<T>(scene: Scene, work: (client: pg.Client) => Promise<T>): Promise<T> {
  const client = new pg.Client(postgresOf(scene).server.url)
  client.on('error', () => {})
  await client.connect()
  try {
    return await work(client)
  } finally {
    await client.end()
  }
}

function restart(how: 'crash' | 'in order') {
  return async (scene: Scene): Promise<Struck> => {
    const { server } = postgresOf(scene)
    const from = moment()
    await server.stop(how)
    await scene.wait(between(scene.random, 0, 100))
    await server.start()
    return { from, until: moment() }
  }
}

/** Stops every process of the server, as a machine that is suspended. */
async function pause(scene: Scene): Promise<Struck> {
  const { pid } = postgresOf(scene).server
  const { stdout } = await run('ps', ['-o', 'pid=', '--ppid', String(pid)])
  const pids = [pid, ...stdout.split('\n').filter(Boolean).map(Number)]
  const signal = (name: NodeJS.Signals) => {
    for (const each of pids) {
      try {
        process.kill(each, name)
      } catch {
        // Ended by itself, as processes of connections do.
      }
    }
  }
  const from = moment()
  signal('SIGSTOP')
  await scene.wait(between(scene.random, 0.3, 2) * scene.ttlMs)
  signal('SIGCONT')
  return { from, until: moment() }
}

async function cut(scene: Scene): Promise<Struck> {
  const from = moment()
  await connected(scene, (client) =>
    client.query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
      WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`),
  )
  return { from, until: moment() }
}

async function restartPooler(scene: Scene): Promise<Struck> {
  const { pooler } = postgresOf(scene)
  const from = moment()
  await pooler.stop()
  await scene.wait(between(scene.random, 0, 100))
  await pooler.start()
  return { from, until: moment() }
}

/** A transaction that its holder guarded goes on and on, beyond the lease. */
async function endlessTransaction(scene: Scene): Promise<Struck | undefined> {
  const lock = oneOf(scene.random, scene.locks)
  return await connected(scene, async (client) => {
    await client.query('BEGIN')
    const from = moment()
    const { rows } = await client.query(
      `SELECT holdfast.guard_1(name, holder, '0') FROM holdfast.lock
        WHERE name = $1 AND taken = 1 AND NOT rest`,
      [lock],
    )
    if (rows.length === 0) return undefined
    await scene.wait(between(scene.random, 0.5, 3) * scene.ttlMs)
    await client.query('ROLLBACK')
    return { from, until: moment() }
  }).catch((error: { code?: string }) => {
    // The lease was over before it could be guarded.
    if (error.code === 'HF001') return undefined
    throw error
  })
}

const all = { on: ['postgres'], scope: 'all' } as const

export const postgresFaults: readonly Fault[] = [
  {
    ...all,
    kind: 'postgres-crash',
    title: 'PostgreSQL is killed and started again: all leases are lost',
    furtherMs: START_MS + RECONNECT_MS,
    strike: restart('crash'),
  },
  {
    ...all,
    kind: 'postgres-restart',
    title: 'PostgreSQL is restarted cleanly',
    furtherMs: START_MS + RECONNECT_MS,
    strike: restart('in order'),
  },
  {
    ...all,
    kind: 'postgres-paused',
    title: 'every process of PostgreSQL is stopped for up to two leases',
    furtherMs: RECONNECT_MS,
    strike: pause,
  },
  {
    ...all,
    kind: 'postgres-cut',
    title: 'all connections to PostgreSQL are cut',
    furtherMs: RECONNECT_MS,
    strike: cut,
  },
  {
    ...all,
    kind: 'pgbouncer-restart',
    title: 'PgBouncer is restarted',
    furtherMs: RECONNECT_MS,
    strike: restartPooler,
  },
  {
    ...all,
    kind: 'endless-transaction',
    title: 'a guarded transaction stays open for up to three TTLs',
    furtherMs: RECONNECT_MS,
    strike: endlessTransaction,
  },
]
