// @module-tag bench-tools
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { formatFigure, formatRatio, formatValue, resultCells } from '../../bench/report/format.mjs'
import { SERVICE } from '../../bench/report/groups.mjs'
import { PUBLISHED } from '../../bench/report/page.mjs'
import { withHeadlines } from '../../bench/report/readme.mjs'
import { prepareFolder, saveResult, writeReport } from '../../bench/report/store.mjs'
import { scenarios } from '../../bench/scenarios/index.mjs'
import { scheduleRows, scheduleRushes } from '../../bench/scenarios/schedule-rows.mjs'
import { summarize } from '../../bench/suite/entries.mjs'
import { root, run } from '../support/package/packed.ts'

const OLD = {
  version: '9.9.9',
  commit: 'old',
  build: '1',
  machine: 'small',
  software: 'Node 20',
  settings: { scale: 1, peers: true },
}
const NEW = { ...OLD, commit: 'new', build: '2' }

let folder: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'holdfast-report-test-'))
})
afterEach(() => rmSync(folder, { recursive: true, force: true }))

function save(scenario: string, environment: object, entries: object[] = []): void {
  saveResult(folder, { scenario, environment, entries } as never)
}

function prepare(names: readonly string[], environment: object): void {
  prepareFolder(
    folder,
    names.map((name) => ({ name })),
    environment as never,
  )
}

/** Saves empty results, as a run does. */
function publish(names: readonly string[], environment: object): void {
  prepare(names, environment)
  for (const scenario of names) save(scenario, environment)
}

function page(): string {
  writeReport(folder)
  return readFileSync(join(folder, 'README.md'), 'utf8')
}

function section(title: string): string | undefined {
  return page()
    .split(/^#+ /m)
    .find((text) => text.startsWith(`${title}\n`))
}

const OWN = { name: 'Holdfast', kind: 'holdfast' }
const build = (label: string) => ({
  name: `Holdfast ${label}`,
  kind: 'against',
  counterpart: 'Holdfast',
})
const variant = (name: string) => ({ name, kind: 'holdfast', withDefaults: 'Holdfast' })
const peer = (name: string) => ({ name, kind: 'peer' })
const beside = (...labels: string[]) => ({ ...NEW, against: labels.map((label) => ({ label })) })

/** The entries of a scenario whose contenders had these samples, by round. */
function entriesOf(name: string, series: [object, object[]][], workload?: string) {
  return summarize(
    scenarios.find((each) => each.name === name) as never,
    series.map(([contender, samples]) => ({ contender, workload, samples })) as never,
  )
}

const rates = (...values: number[]) => values.map((perSecond) => ({ perSecond }))

describe('the ratios of throughput', () => {
  it('start with the relayed set-up, divided by the best library in the same round', () => {
    const warm = entriesOf('redis-proxy', [
      [OWN, rates(100, 300, 200)],
      [build('v0'), rates(50, 150, 100)],
      [variant('Holdfast, direct'), rates(125, 375, 250)],
      [peer('redlock 4'), rates(10, 900, 10)],
      [peer('@verrou/core, auto-pipelining'), rates(50, 100, 200)],
    ])
    save('redis-proxy', beside('v0'), warm)
    const cold = entriesOf('redis-cold', [
      [OWN, rates(30)],
      [peer('@verrou/core'), rates(60)],
    ])
    save('redis-cold', NEW, cold)
    expect(section('Summary')).toMatch(
      /HAProxy.* 2\.00 times .*\(@verrou\/core, auto-pipelining\).* 30,000 operations, it has 0\.50/,
    )
    expect(section('Throughput ratios')).toContain('operations/s | 200 | 2.00 | 2.00 |')
    expect(section('Throughput ratios')).toContain('0.80 times the throughput of a direct')
  })

  it('keep each build in its column, and name the machine of each run', () => {
    const series = (...others: [string, number][]): [object, object[]][] => [
      [OWN, rates(100)],
      ...others.map(([label, rate]): [object, object[]] => [build(label), rates(rate)]),
    ]
    save('redis-serial', beside('v1'), entriesOf('redis-serial', series(['v1', 50])))
    save(
      'redis-cluster',
      { ...beside('v0', 'v1'), machine: 'large' },
      entriesOf('redis-cluster', series(['v0', 25], ['v1', 20])),
    )
    const text = section('Throughput ratios')
    expect(text).toContain('| ÷ best library | ÷ v1 | ÷ v0 |')
    expect(text).toContain('| Redis: operations/s | 100 | – | 2.00 | – |')
    expect(text).toContain('64 in flight: operations/s | 100 | – | 5.00 | 4.00 |')
    expect(text).toContain('_redis-serial: measured on small, at commit new._')
    expect(text).toContain('_redis-cluster: measured on large, at commit new._')
  })
})

it('divides the wait on a busy lock by that of another build, and of handover: true', () => {
  const waits = (p99Ms: number, unserved = 0) => [{ p99Ms, unserved, calls: 300 }]
  const series: [object, object[]][] = [
    [OWN, waits(150)],
    [build('v0'), waits(1500, 7)],
    [variant('Holdfast, handover'), waits(100)],
  ]
  save('mysql-busy', beside('v0'), entriesOf('mysql-busy', series, 'one lock'))
  const text = section('Near saturation')
  expect(text).toContain('| MySQL, 50 calls/s: p99 ms | 150 | 1,500 | 0.10 | 100 | 1.50 |')
  expect(text).toContain('unserved | 0 of 300 | 7 of 300 | – | 0 of 300 | – |')
})

describe('a cost that cannot be told from zero', () => {
  it.each([
    [-0.029, 'about 0'],
    [-7, 'about 0'],
    [-0, 'about 0'],
    [0, '0'],
    [0.029, '0.029'],
  ])('formats %o as "%s"', (value, text) => {
    expect(formatValue(value)).toBe(text)
  })

  it('has no negative interval or ratio', () => {
    expect(formatFigure({ median: -1, low: -2, high: 1 })).toBe('about 0')
    expect(formatFigure({ median: 1, low: -1, high: 2 })).toBe('1 (about 0–2)')
    expect(formatRatio({ median: -4, rounds: 1 })).toBe('')
  })

  it('is about 0 in the terminal', () => {
    const entries = [{ contender: 'raw', values: { released: -6.9 } }]
    const scenario = { columns: { released: 'Bytes' } }
    expect(resultCells(scenario as never, { entries, environment: OLD } as never)[1]).toEqual([
      'raw',
      'about 0',
    ])
  })

  it.each([
    [-0.029, 'about 0', '–'],
    [0.019, 'about 0', '–'],
    [0.021, '0.021', '0.5'],
  ])('shows %d commands per tick, beside 200 idle ones, as "%s"', (tickCommands, text, ratio) => {
    const workload = 'Redis: 10,000 rows'
    const values = { tickCommands, idleCommands: 200, ranOnce: 10_000 }
    save('schedule-rows', OLD, [
      { contender: 'Holdfast', workload, values, toAgainst: [{ tickCommands: { median: 0.5 } }] },
      {
        contender: 'Holdfast v0',
        kind: 'against',
        workload,
        values: { ...values, tickCommands: 2 },
      },
    ])
    expect(page()).toContain(`| 10,000 rows: commands per tick | ${text} |`)
    expect(page()).toContain(`| Redis, 10,000 rows: commands per tick | ${text} | 2 | ${ratio} |`)
  })
})

describe('a ratio of last starts', () => {
  const rush = scheduleRushes[0] as typeof scheduleRows
  const environment = { ...OLD, against: [{ label: 'v0', build: '0' }] }
  const other = build('v0')
  const concurrent = { name: 'Holdfast, concurrency 50', kind: 'variant', withDefaults: 'Holdfast' }

  /** The default takes 10 s, the other build 20 s, and the higher concurrency 1, 2, 3 s and so on. */
  function measure(rounds: number, otherLoad = 0) {
    const series = (contender: typeof OWN, rowCommands: number, lastStartS?: number) => ({
      contender,
      samples: Array.from({ length: rounds }, (_, round) => ({
        lastStartS: lastStartS ?? round + 1,
        rowCommands,
        otherLoad,
      })),
    })
    const entries = summarize(rush, [
      series(other, 8, 20),
      series(OWN, 8, 10),
      series(concurrent, 6),
    ])
    save(rush.name, environment, entries)
    return resultCells(rush, { entries, environment } as never)
  }

  it('is the median of six alternating rounds, with its interval', () => {
    expect(measure(6)[0]).toEqual(expect.arrayContaining(['÷ default', '÷ v0']))
    expect(section('Higher concurrency')).toContain(
      '| Redis, 2,000 rows: last start, s | 3.5 (1–6) | 10 | 0.35 (0.10–0.60) |',
    )
    expect(section('Beside Holdfast v0')).toContain('last start, s | 10 | 20 | 0.50 (0.50–0.50) |')
  })

  it.each([1, 5])('is not printed after %d rounds, although that of a count is', (rounds) => {
    expect(measure(rounds)[0]?.join()).not.toContain('÷')
    expect(section('Higher concurrency')).toMatch(/last start, s \| \d \| 10 \| – \|/)
    expect(section('Higher concurrency')).toContain('commands per row | 6 | 8 | 0.75 |')
    expect(section('Beside Holdfast v0')).toContain('last start, s | 10 | 20 | – |')
  })

  it.each([
    [10, false],
    [20, true],
  ])('with %d percent of other load has a warning: %s', (otherLoad, warns) => {
    measure(6, otherLoad)
    expect(section('Higher concurrency')?.includes('busy with other work')).toBe(warns)
  })

  it('is neither saved nor shown for the single tick of schedule-rows', () => {
    const samples = [{ lastStartS: 5, startsPerS: 2000, heapKb: 10 }]
    const series = [OWN, other].map((contender) => ({
      contender,
      workload: 'Redis: 10,000 rows',
      samples,
    }))
    save(scheduleRows.name, environment, summarize(scheduleRows, series))
    const saved = readFileSync(join(folder, 'schedule-rows.json'), 'utf8')
    expect(saved).toContain('"heapKb": {')
    expect(saved).not.toMatch(/"(lastStartS|startsPerS)": \{/)
    expect(section('Beside other builds')).toContain('after start, KB | 10 | 10 | 1 |')
    expect(section('Beside other builds')).not.toMatch(/: (last start|starts a second)/)
  })
})

describe('publishing some scenarios at a later commit', () => {
  beforeEach(() => publish([...PUBLISHED, 'schedule-rows'], OLD))

  it('names the commit below every table', () => {
    const blocks = page().split('\n\n')
    const captions = blocks.filter((_, index) => blocks[index - 1]?.startsWith('| '))
    expect(captions.length).toBeGreaterThan(10)
    expect(captions.filter((caption) => !/^_.*at commit old\._$/.test(caption))).toEqual([])
  })

  it('keeps the other results, and names the new commit and machine where they apply', () => {
    publish(['heap'], NEW)
    publish(['running-costs'], { ...NEW, machine: 'large' })
    expect(section('Start-up, size and idle cost')).toContain(
      '_Start-up and size measured at commit old._ _Heap measured at commit new._',
    )
    expect(section('Running costs')).toContain('_Measured at commit new, on large._')
    expect(section('Summary')).toContain('_Measured at commit old._')
    const runs = section('Commits and machines')
    expect(runs).toMatch(/commit old .* -- --full`\. Machine: small/)
    expect(runs).toMatch(/commit new .* -- --full --scenario heap`\. Machine: small/)
    expect(runs).toMatch(/commit new .* -- --full --scenario running-costs`\. Machine: large/)
    expect(page()).not.toMatch(/Repeated|Incomplete/)
  })

  it.each([
    ['mysql-service', 'build', NEW],
    ['redis-parallel', 'machine', { ...OLD, machine: 'large' }],
    ['mysql-queue', 'software', { ...OLD, software: 'Node 24' }],
  ])('refuses %s alone with another %s, and deletes nothing', (scenario, key, environment) => {
    const before = page()
    expect(() => prepare([scenario, 'heap'], environment)).toThrow(
      new RegExp(`^Cannot mix results: .* has ${key} .* together: .*--scenario ${scenario}`),
    )
    expect(page()).toBe(before)
  })

  it('replaces a whole group', () => {
    publish(SERVICE, NEW)
    expect(section('Summary')).toContain('_Measured at commit new._')
    expect(section('Free locks')).toContain('_Measured at commit old._')
  })

  it('leaves no old result of a group if the run is interrupted', () => {
    prepare(SERVICE, NEW)
    save('redis-service', NEW)
    expect(page()).toContain('Not measured: postgres-service,')
    expect(section('Summary')).toContain('_Measured at commit new._')
  })

  it('generates no page from a mixed group', () => {
    save('mysql-service', NEW)
    expect(page).toThrow('Cannot mix results: mysql-service at commit new')
  })

  it('discloses a repeat of the same build, and names both commits', () => {
    publish(['mysql-queue'], { ...OLD, commit: 'docs' })
    expect(page()).toContain('Repeated: mysql-queue.')
    expect(section('Queue length')).toContain('commits docs and old, which build identical code')
  })

  it('keeps only the scenarios with rows in a complete run', () => {
    publish(['schedule-rush-redis'], OLD)
    prepare(PUBLISHED, OLD)
    expect(readdirSync(folder)).toEqual(['schedule-rows.json', 'schedule-rush-redis.json'])
  })
})

describe("the README's bullets", () => {
  const bullets = (results: object[]): string =>
    withHeadlines('README.md', readFileSync(join(root, 'README.md'), 'utf8'), results as never)

  const busy = (engine: string, waits: Record<string, number>, overloaded?: string) => ({
    scenario: `${engine}-service`,
    entries: Object.entries(waits).map(([contender, p99Ms]) => ({
      contender,
      workload: 'one lock',
      values: { p99Ms, unserved: contender === overloaded ? 1 : 0 },
    })),
  })
  const REDIS_WAITS = {
    Holdfast: 30,
    'redlock 5 beta': 900,
    'redis-semaphore': 80,
    'redis-semaphore, 1 ms retry': 20,
    'redlock-universal': 70,
    'redlock-universal, 1 ms retry': 60,
  }

  it('compare the wait on a busy Redis lock with redlock', () => {
    const postgres = busy('postgres', { Holdfast: 40 })
    expect(bullets([busy('redis', REDIS_WAITS), postgres])).toMatch(
      /30 ms on Redis.* redlock takes 900 ms/,
    )
  })

  it.each([
    [undefined, /closest .*, redlock-universal, 70 ms/],
    ['redlock-universal', /closest .*, redis-semaphore, 80 ms/],
  ])('name the closest library that served every call (overloaded: %s)', (overloaded, text) => {
    expect(bullets([busy('redis', REDIS_WAITS, overloaded)])).toMatch(text)
  })

  it('state the conditions of the measurements, with each processor that they used', () => {
    const on = (scenario: string, processor: string) => ({
      scenario,
      environment: { machine: `8 × ${processor} (servers pinned to one core), 8 GiB` },
      entries: [],
    })
    const results = [on('redis-service', 'A(R)'), on('mysql-service', 'A(R)'), on('waiting', 'B')]
    expect(bullets(results)).toMatch(/shared 8 cores \(A\(R\)\), .* for 10 ms\./)
    expect(bullets([...results, on('redis-proxy', 'C')])).toContain('(A(R), C)')
  })

  it.each([
    [850, true],
    [750, false],
  ])('say whether an interval up to %d overlaps one from 800', (high, overlaps) => {
    const entries = entriesOf('redis-proxy', [
      [OWN, rates(800, 900, 900, 900, 900, 950)],
      [peer('redlock 4'), rates(1, 1, 1, 1, 1, 1)],
      [peer('@verrou/core, auto-pipelining'), rates(600, 700, 700, 700, 700, high)],
    ])
    const text = bullets([{ scenario: 'redis-proxy', entries }])
    expect(text).toMatch(/HAProxy, .* acquire 900 locks .* reaches 700/)
    expect(text.includes('intervals overlap')).toBe(overlaps)
  })

  it('omit a throughput that was not measured through the proxy', () => {
    const entries = entriesOf('redis-parallel', [
      [OWN, rates(900)],
      [peer('redlock 4'), rates(700)],
    ])
    expect(bullets([{ scenario: 'redis-parallel', entries }])).not.toContain('**Throughput:**')
  })
})

it('has generated the published page and the READMEs from the saved results', () => {
  expect(() => run(process.execPath, ['bench/main.mjs', '--check'], root)).not.toThrow()
})
