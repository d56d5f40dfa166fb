// @module-tag cc
// @module-tag runtimes
// @module-tag linux

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { queueEntry, type Timing, withTimeWindows } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { obtainNode, obtainRuntime } from '../../../scripts/install/nodes.mjs'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { connectSqlite } from '../../../src/engines/sqlite/index.ts'
import { machineMicros } from '../../../src/system/monotonic.ts'
import { clockShim, SetClock } from '../../guarantees/chaos/clock-shim.ts'
import { NODE_VERSIONS } from '../../support/package/runtimes.ts'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { randomFrom, seed } from '../../support/random.ts'
import { reaper } from '../../support/servers/reaper.ts'
import { until } from '../../support/until.ts'
import { type Journal, orphanedMs, problemsOf, readJournal } from './stress/checker.ts'
import { type DiskKind, smallDisk } from './stress/disk.ts'
import { scratch } from './support.ts'

const FOR_MS = Number(process.env['HOLDFAST_STRESS_MS'] ?? 8_000)
const PROCESSES = 8
const LOCKS = 50
const TTL_MS = 5_000

/** How long a process may take to exit after the run ends. */
const END_MS = 30_000

const script = fileURLToPath(new URL('stress/worker.mjs', import.meta.url))

/** A program that runs the worker, with its first arguments. */
type Runtime = readonly [string, ...string[]]

async function runtimes(): Promise<readonly Runtime[]> {
  const nodes = NODE_VERSIONS.map((version) => obtainNode(version))
  const others = [obtainRuntime('bun'), obtainRuntime('deno')] as const
  const [bun, deno] = await Promise.all(others)
  return [...(await Promise.all(nodes)).map((node): Runtime => [node]), [bun], [deno, 'run', '-A']]
}

interface Member {
  readonly child: ChildProcess
  readonly name: string
  /** The process's adjustable wall clock, if it has one. */
  readonly clock: SetClock | undefined
}

/** Wall clock steps, as from NTP, daylight saving time or a dead RTC battery. */
const STEPS_MS = [-3_600_000, -1_000, 40, 700, 20_000, 3_600_000, 86_400_000]

/** The only error that is acceptable, and only while the disk is full. */
const FULL = /the disk is full/
/** A forward clock step can time out pending calls. */
const LATE = /^HOLDFAST_(ENGINE_FAILED|ACQUIRE_TIMEOUT)/

it('stays correct under random kills, full disks and clock steps, on all runtimes', async () => {
  await withTimeWindows(stress)
}, 600_000)

async function stress({ scale, openWindow }: Timing): Promise<void> {
  const random = randomFrom(seed(import.meta.url))
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)] as T
  const [programs, library, shim] = await Promise.all([runtimes(), compiledLibrary(), clockShim()])
  using files = scratch()
  const { folder } = files
  const kind = pick<DiskKind>(['tmpfs', 'ext4'])
  using disk = smallDisk(folder, kind)
  if (disk === undefined) console.log(`NOT TESTED: this user may not mount a small disk (${kind})`)
  const path = join(disk?.folder ?? folder, 'locks.db')
  for (let lock = 0; lock < LOCKS; lock++) writeFileSync(join(folder, `lock-${lock}`), '0 0')

  const duringRun = openWindow(FOR_MS * scale)
  const endUs = machineMicros() + FOR_MS * scale * 1000
  const set = new Set<string>()
  let started = 0
  const start = (): Member => {
    const name = String(started++)
    const clock = shim === undefined || random() < 0.5 ? undefined : new SetClock(folder, name)
    const [program, ...options] = pick(programs)
    const settings = {
      library,
      url: `sqlite:${path}`,
      folder,
      name,
      locks: LOCKS,
      ttlMs: TTL_MS,
      untilUs: endUs,
      random: Math.floor(random() * 2 ** 32),
    }
    const child = spawn(program, [...options, script, JSON.stringify(settings)], {
      stdio: ['ignore', 'inherit', 'inherit'],
      env: {
        ...process.env,
        DENO_NO_UPDATE_CHECK: '1',
        ...(clock && { LD_PRELOAD: shim, HOLDFAST_CLOCK_OFFSET: clock.path }),
      },
    })
    reaper.watchProcess(child)
    return { child, name, clock }
  }
  const members = Array.from({ length: PROCESSES }, start)
  const counts = { kills: 0, steps: 0, fulls: 0 }
  let isFull = false
  while (machineMicros() < endUs) {
    await pause((100 + random() * 300) * scale)
    const at = Math.floor(random() * PROCESSES)
    const { child, clock, name } = members[at] as Member
    const roll = random()
    if (isFull || (roll < 0.3 && disk !== undefined)) {
      if (isFull) disk?.free()
      else disk?.fill()
      isFull = !isFull
      counts.fulls += Number(isFull)
    } else if (roll < 0.6 && clock !== undefined) {
      clock.step(pick(STEPS_MS))
      set.add(name)
      counts.steps += 1
    } else {
      await kill(child)
      members[at] = start()
      counts.kills += 1
    }
  }
  disk?.free()
  const hung = await Promise.all(members.map(({ child }) => hangs(child)))

  const journals = new Map<string, Journal>()
  for (const file of readdirSync(folder).filter((each) => each.startsWith('journal-'))) {
    journals.set(
      file.slice('journal-'.length),
      readJournal(readFileSync(join(folder, file), 'utf8')),
    )
  }
  const problems = members.flatMap(({ name, child }, at) => {
    if (hung[at]) return [`process ${name} did not end by itself`]
    if (journals.get(name)?.hasEnded) return []
    const how = child.signalCode ?? `status ${child.exitCode}`
    return [`process ${name} (${child.spawnfile}) exited unexpectedly: ${how}`]
  })
  let refusals = 0
  for (const [name, { turns, failures }] of journals) {
    for (const failure of failures) {
      if (disk !== undefined && FULL.test(failure)) refusals += 1
      else if (!set.has(name) || !LATE.test(failure)) problems.push(`process ${name}: ${failure}`)
    }
    if (set.has(name)) continue
    for (const { lock, lost } of turns) {
      // A holder that was stalled for a whole TTL is expected to lose its lease.
      if (lost === undefined || lost.afterMs >= TTL_MS) continue
      problems.push(`process ${name} lost its lease of ${lock}: ${lost.reason}`)
    }
  }
  const turns = [...journals.values()].flatMap((journal) => journal.turns)
  const orphans: number[] = []
  for (let lock = 0; lock < LOCKS; lock++) {
    const name = `lock-${lock}`
    const own = turns.filter((turn) => turn.lock === name)
    const [total = 0] = readFileSync(join(folder, name), 'utf8').split(' ').map(Number)
    problems.push(...problemsOf(name, own, total))
    orphans.push(...orphanedMs(own, TTL_MS / 2))
  }
  expect(problems).toEqual([])
  // Each killed holder was replaced before its lease would have expired.
  const longestMs = Math.max(0, ...orphans)
  expect(longestMs).toBeLessThan(TTL_MS)
  // On a slow machine, processes are killed before they have started to work.
  await duringRun(() => expect(turns.length).toBeGreaterThan(LOCKS))
  await checkFile(path)
  console.log(
    `${turns.length} turns of ${LOCKS} locks on ${programs.length} runtimes, ${counts.kills} ` +
      `processes killed, ${orphans.length} of them with a lock, which the next had after ` +
      `${Math.round(longestMs)} ms at most (leases: ${TTL_MS} ms), ${counts.steps} clocks set, ` +
      `${counts.fulls} times a full ${kind}, ${refusals} calls refused for it; no update lost, no ` +
      'turns at once, fences rose, integrity_check ok',
  )
}

async function kill(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  const exit = once(child, 'exit')
  child.kill('SIGKILL')
  await exit
}

/** Whether the process fails to exit after the run ends. */
async function hangs(child: ChildProcess): Promise<boolean> {
  const hasEnded = () => child.exitCode !== null || child.signalCode !== null
  try {
    await until(hasEnded, { what: 'a process to end', timeoutMs: END_MS, everyMs: 20 })
    return false
  } catch {
    return true
  } finally {
    await kill(child)
  }
}

/** Checks that the file is intact, and that no dead process still holds a lock. */
async function checkFile(path: string): Promise<void> {
  const names = Array.from({ length: LOCKS }, (_, lock) => `lock-${lock}`)
  // A worker may also have died holding a single-use lock, which is never requested again.
  const before = loadBinding()(path)
  const taken = before.prepare("SELECT name FROM lock WHERE taken > 0 AND name LIKE 'new %'").all()
  before.close()
  names.push(...taken.map((row) => String(row['name'])))
  const engine = await connectSqlite(path)
  try {
    for (const name of names) {
      await until(
        async () => {
          const entry = queueEntry(name)
          const status = await engine.acquire({ ...entry, wait: false })
          return status.state === 'held' && (await engine.release(entry))
        },
        { what: `${name} to be free`, timeoutMs: 5_000 },
      )
    }
  } finally {
    await engine.close()
  }
  const connection = loadBinding()(path)
  const integrity = connection.prepare('PRAGMA integrity_check').all()
  const left = connection
    .prepare('SELECT (SELECT count(*) FROM waiter) + sum(taken + waiting) AS n FROM lock')
    .get()
  connection.close()
  expect(integrity.map((row) => Object.values(row)[0])).toEqual(['ok'])
  expect(left?.['n']).toBe(0)
}
