// @module-tag mocks
/** Every action has the same effect and reply in the CLI and the UI: at once, twice and late. */
import type { Holdfast } from 'holdfast'
import { type JobContext, schedule, scheduleEach } from 'holdfast/schedule'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { JobCluster, storeHistory } from '../../test/support/jobs/jobs.ts'
import { jobs } from '../cli/commands/jobs/index.ts'
import { status } from '../cli/commands/status/index.ts'
import { CliError } from '../cli/common/errors/exit.ts'
import type { CommandStreams } from '../cli/terminal/streams.ts'
import { createUi } from '../ui/index.ts'
import { type Meta, PROTOCOL, type Rerun, type Views } from '../ui/protocol/views.ts'
import {
  describeRetry,
  FAMILY_ACTIONS,
  type FamilyAction,
  type FamilyRerun,
} from './actions/families.ts'
import { JOB_ACTIONS, type JobAction, type JobActionReply } from './actions/jobs.ts'

vi.mock('../cli/common/connection.ts', () => ({
  withHoldfast: (_url: unknown, _options: unknown, work: (holdfast: Holdfast) => unknown) =>
    work(operator),
}))

const MINUTE_MS = 60_000
const TIMING = { everyMs: 10 * MINUTE_MS }

let cluster: JobCluster
let app: Holdfast
let operator: Holdfast
let isBroken: boolean
let workMs: number
/** The successful runs since the action was offered, as `name@minute`. */
let sent: string[]

beforeEach(() => {
  cluster = new JobCluster()
  app = cluster.machine()
  operator = cluster.machine()
  isBroken = true
  workMs = 0
  sent = []
})

const until = (minute: number) => cluster.clock.advance(minute * MINUTE_MS - cluster.clock.now())

/** Lets 12 simulated seconds pass, which is longer than any action waits. */
async function finish<T>(call: Promise<T>): Promise<T> {
  return (await Promise.all([call, cluster.clock.advance(12_000)]))[0]
}

async function send(name: string, { tick }: Pick<JobContext, 'tick'>): Promise<void> {
  if (isBroken) throw new Error('down')
  await cluster.work(workMs)
  sent.push(`${name}@${tick.getTime() / MINUTE_MS}`)
}

const startJob = (name: string, options = {}) =>
  schedule(app, name, { ...TIMING, onError() {}, ...options }, (run) => send(name, run))

async function failJobs(...names: string[]): Promise<void> {
  for (const name of names) startJob(name)
  await until(11)
}

async function failFamily(): Promise<void> {
  const list = () => ['a', 'b'].map((id) => ({ id, ...TIMING }))
  scheduleEach(app, 'r', { list, concurrency: 2, onError() {} }, (run) =>
    send(`r:${run.row.id}`, run),
  )
  await until(11)
}

async function deferFamily(): Promise<void> {
  await failFamily()
  await finish(app.deferFamily('r'))
}

/** The reply to an action, and the runs that have succeeded by the minute 25. */
interface Expected {
  readonly message: string
  readonly sent: readonly string[]
}

interface Row {
  readonly action: JobAction | FamilyAction
  readonly name: string
  /** Whether `status` and the overview suggest the action, with its condition. */
  readonly isSuggested?: true
  start(): Promise<unknown>
  /** What the advice asks for besides the action. */
  follow?(): unknown
  readonly atOnce: Expected
  /** Happens between the offer of the action and its late use. */
  pass(): Promise<unknown>
  readonly late: Expected & { readonly isRefused?: true }
}

const RESUMPTION = {
  action: 'resume-family',
  name: 'r',
  isSuggested: true,
  start: deferFamily,
  atOnce: { message: 'The family is resumed', sent: ['r:a@20', 'r:b@20'] },
} as const

const ACTIONS: Record<string, Row> = {
  'running a missed tick': {
    action: 'run-now',
    name: 'a',
    isSuggested: true,
    async start() {
      const job = startJob('a')
      await until(1)
      await job.stop()
      await until(16)
    },
    follow: () => startJob('a'),
    atOnce: { message: 'No process has started the run', sent: ['a@10', 'a@20'] },
    pass: () => until(21).then(() => (startJob('a'), until(22))),
    late: { message: 'That tick needs no run now', sent: ['a@20'], isRefused: true },
  },
  'rerunning a failed tick': {
    action: 'retry-failed',
    name: 'a',
    isSuggested: true,
    start: () => failJobs('a'),
    atOnce: { message: 'The run has started', sent: ['a@10', 'a@20'] },
    pass: () => until(21),
    late: { message: 'That tick needs no run now', sent: ['a@20'], isRefused: true },
  },
  'rerunning the jobs with one error': {
    action: 'retry-failed',
    name: 'a',
    isSuggested: true,
    start: () => failJobs('a', 'b'),
    atOnce: { message: 'a rerun of 2 of 2 jobs', sent: ['a@10', 'a@20', 'b@10', 'b@20'] },
    pass: () => until(21),
    late: { message: 'No job with that error', sent: ['a@20', 'b@20'], isRefused: true },
  },
  'pausing a job': {
    action: 'pause',
    name: 'a',
    start: () => failJobs('a'),
    atOnce: { message: 'is now paused', sent: [] },
    pass: () => finish(app.pauseJob('a')),
    late: { message: 'was already paused', sent: [] },
  },
  'resuming a job': {
    action: 'resume',
    name: 'a',
    start: () => failJobs('a').then(() => finish(app.pauseJob('a'))),
    atOnce: { message: 'is now active', sent: ['a@20'] },
    pass: () => finish(app.resumeJob('a')),
    late: { message: 'was already active', sent: ['a@20'] },
  },
  'cancelling a retry': {
    action: 'cancel',
    name: 'a',
    start: () => (startJob('a', { retries: 1, retryDelayMs: 5 * MINUTE_MS }), until(11)),
    atOnce: { message: 'were cancelled', sent: ['a@20'] },
    pass: () => until(19),
    late: { message: 'no pending retry', sent: ['a@10', 'a@20'] },
  },
  'deferring a family': {
    action: 'defer-family',
    name: 'r',
    start: failFamily,
    atOnce: { message: 'is now deferred', sent: [] },
    pass: () => finish(app.deferFamily('r')),
    late: { message: 'was already deferred', sent: [] },
  },
  'rerunning a family': {
    action: 'retry-family',
    name: 'r',
    isSuggested: true,
    start: failFamily,
    atOnce: { message: 'a rerun of 2 of 2 jobs', sent: ['r:a@10', 'r:a@20', 'r:b@10', 'r:b@20'] },
    pass: () => until(21),
    late: { message: '--retry-failed <job> --tick <time>', sent: ['r:a@20', 'r:b@20'] },
  },
  'resuming a family that another operator resumes': {
    ...RESUMPTION,
    pass: () => finish(app.resumeFamily('r')),
    late: { message: 'was not deferred', sent: ['r:a@20', 'r:b@20'] },
  },
  'resuming a family that another operator defers too': {
    ...RESUMPTION,
    pass: () => finish(app.deferFamily('r')),
    late: { message: 'deferred again', sent: [], isRefused: true },
  },
  'resuming a family that has a later deferral': {
    ...RESUMPTION,
    pass: () => finish(app.resumeFamily('r').then(() => app.deferFamily('r'))),
    late: { message: 'deferred again', sent: [], isRefused: true },
  },
}

/** Carries out an action as it was offered. */
type Offer = () => Promise<{ isRefused: boolean; message: string }>

async function cli(command: typeof jobs, args: string[]): Promise<{ code: number; out: string }> {
  let out = ''
  const stdout = { write: (text: string) => (out += text), on() {} }
  const io = {
    stdout,
    stderr: stdout,
    env: { HOLDFAST_URL: 'redis://unused' },
  } as unknown as CommandStreams
  try {
    return { code: await command(args, io), out }
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    return { code: error.exitCode, out: error.message }
  }
}

async function offerInCli({ action, name, isSuggested }: Row): Promise<Offer> {
  const { out: report } = await cli(status, [])
  const printed = new RegExp(`(?<=^ {6}holdfast jobs )--${action} .*`, 'm').exec(report)?.[0]
  const line = isSuggested ? printed : `--${action} ${name}`
  expect(line, report).toBeDefined()
  return async () => {
    const { code, out } = await cli(jobs, `${line} --yes`.split(' '))
    expect([0, 1, 75], out).toContain(code)
    return { isRefused: code === 1, message: out }
  }
}

async function offerInUi({ action, name, isSuggested }: Row): Promise<Offer> {
  const origin = 'http://app.test'
  const ui = createUi(operator, { allowJobControl: true })
  const request = async <T>(query: object, method = 'GET'): Promise<T> => {
    const url = `${origin}/?${new URLSearchParams({ ...query }).toString()}`
    const reply = await ui.fetch(new Request(url, { method, headers: { origin } }))
    expect(reply.status).toBe(200)
    return (await reply.json()) as T
  }
  const view = async <K extends keyof Views>(resource: K): Promise<Views[K]> =>
    (await request<{ data: Views[K] }>({ resource: PROTOCOL + resource, group: name })).data
  const { family } = await view('jobs')
  const repair = (await view('overview')).groups.items[0]?.first.repair as Rerun
  const condition =
    action === 'retry-family'
      ? { since: family?.failures?.since }
      : family
        ? { ifRevision: family.revision }
        : isSuggested && { name: '', ...repair.requests[0] }
  return async () => {
    const query = { resource: action, name, ...condition }
    const reply = await request<JobActionReply | FamilyRerun>(query, 'POST')
    if ('jobs' in reply)
      return { isRefused: false, message: describeRetry(reply, reply.isDeferred) }
    return { isRefused: reply.outcome === 'refused', message: reply.message }
  }
}

it('has a row for every action', () => {
  const actions = Object.values(ACTIONS).map(({ action }) => action)
  expect(new Set(actions)).toEqual(new Set(Object.keys({ ...JOB_ACTIONS, ...FAMILY_ACTIONS })))
})

describe.each([
  ['the CLI', offerInCli],
  ['the UI', offerInUi],
])('in %s', (_, offerIn) => {
  async function offer(row: Row): Promise<Offer> {
    await row.start()
    const perform = await finish(offerIn(row))
    isBroken = false
    return perform
  }

  async function expectRuns(expected: Expected): Promise<void> {
    await until(25)
    expect(sent.sort()).toEqual(expected.sent)
  }

  const replyOf = ({ message, isRefused }: Row['late']) => ({
    isRefused: isRefused ?? false,
    message: expect.stringContaining(message),
  })

  describe.each(Object.entries(ACTIONS))('%s', (_title, row) => {
    it('works at once', async () => {
      const perform = await offer(row)
      expect(await finish(perform())).toEqual(replyOf(row.atOnce))
      row.follow?.()
      await expectRuns(row.atOnce)
    })

    it('has one effect if it is done twice together, and then again', async () => {
      const perform = await offer(row)
      const replies = await finish(Promise.all([perform(), perform()]))
      expect(replies).toContainEqual(replyOf(row.atOnce))
      await finish(perform())
      row.follow?.()
      await expectRuns(row.atOnce)
    })

    it('changes nothing if it is done late, and says why', async () => {
      const perform = await offer(row)
      await row.pass()
      expect(await finish(perform())).toEqual(replyOf(row.late))
      await expectRuns(row.late)
    })
  })

  it.each([
    ['are in progress', 5, /Nothing was changed\. 2 reruns are already in progress\.\n?$/],
    ['have ended', 0, /No job has failed in that time/],
  ])('calls no tick left out if the reruns of a family %s', async (_state, minutes, message) => {
    const perform = await offer(ACTIONS['rerunning a family'] as Row)
    workMs = minutes * MINUTE_MS
    await finish(perform())
    await until(13)
    expect((await finish(perform())).message).toMatch(message)
  })

  it('ends no deferral that is stored just before the resumption gets the mutex', async () => {
    const row = ACTIONS['resuming a family that has a later deferral'] as Row
    const perform = await offer(row)
    const acquire = operator.engine.acquire.bind(operator.engine)
    vi.spyOn(operator.engine, 'acquire').mockImplementationOnce(async (claim) => {
      await app.resumeFamily('r')
      await app.deferFamily('r')
      return await acquire(claim)
    })
    expect(await finish(perform())).toEqual(replyOf(row.late))
    await expectRuns(row.late)
  })
})

it.each([
  ['since then', 10, 'Check what the run left incomplete in 1 job'],
  ['before then', 12, /^r: /],
])('warns in a rerun with --yes only of runs interrupted %s', async (_, minute, expected) => {
  await until(13)
  const startedAt = 11 * MINUTE_MS
  const runs = [{ tick: startedAt, attempt: 1, startedAt, durationMs: 1, outcome: 'interrupted' }]
  await storeHistory(app, 'r:a', { row: { family: 'r' }, runs })
  const args = ['--retry-family', 'r', '--since', `${13 - minute}m`, '--yes']
  expect((await finish(cli(jobs, args))).out).toMatch(expected)
})

it('shows a failing list and its overdue rows as one cause', async () => {
  let isDown = false
  const rows = ['a', 'b'].map((id) => ({ id, ...TIMING }))
  const list = () => (isDown ? Promise.reject(new Error('no such column')) : rows)
  scheduleEach(app, 'r', { list, graceMs: MINUTE_MS, onError() {} }, () => {})
  await until(9.5)
  isDown = true
  await until(12)
  const report = (await finish(cli(status, []))).out.replace(/\s+/g, ' ')
  expect(report).toMatch(/Rows not listed .*no such column.* 2 more with this cause: r:a, r:b/)
  expect(report).not.toMatch(/2 causes|Job overdue/)
  const listing = (await finish(cli(jobs, []))).out.replace(/\s+/g, ' ')
  expect(listing).toContain('Fix the query of "r"')
})

describe('the steps before a resumption', () => {
  const DAY_MS = 1440 * MINUTE_MS

  /** What `status`, a resumption with `--yes` and the UI's banner say after a deferral. */
  async function adviceAfter(ageMs: number, outcome: string, ids: string[]) {
    cluster.offsetMs = 100 * DAY_MS
    const startedAt = cluster.offsetMs - ageMs
    const runs = [{ tick: startedAt, attempt: 1, startedAt, durationMs: 1, outcome }]
    for (const id of ids) await storeHistory(app, `r:${id}`, { row: { family: 'r' }, runs })
    await finish(app.deferFamily('r'))
    const request = new Request(`http://app.test/?resource=${PROTOCOL}overview`)
    const { meta } = (await (await finish(createUi(operator).fetch(request))).json()) as {
      meta: Meta
    }
    const { out } = await finish(cli(status, []))
    return {
      report: out.replace(/\s+/g, ' '),
      failures: meta.deferred?.items[0]?.failures,
      steps: out.split('Deferred families')[1]?.replace(/\s+/g, ' '),
      reply: (await finish(cli(jobs, ['--resume-family', 'r', '--yes']))).out,
    }
  }

  describe.each([[['a']], [['a', 'b']]])('with the failed rows %j', (ids) => {
    it('are to fix the cause, and to rerun recent failures', async () => {
      expect(await adviceAfter(MINUTE_MS, 'failed', ids)).toMatchObject({
        failures: { unrequested: ids.length },
        steps: expect.stringMatching(/When the cause is fixed, .*--retry-family.*--resume-family/),
        reply: expect.stringContaining('--retry-family'),
      })
    })

    it('include no rerun of failures from weeks before the deferral', async () => {
      expect(await adviceAfter(27 * DAY_MS, 'failed', ids)).toMatchObject({
        failures: { unrequested: 0, older: ids.length },
        report: expect.stringContaining(
          ids.length > 1 ? 'no rerun is suggested' : 'rerun the failed tick',
        ),
        steps: expect.stringMatching(/When the cause is fixed, resume it\. holdfast jobs --resume/),
        reply: expect.not.stringContaining('--retry-family'),
      })
    })

    it('include a check of interrupted runs', async () => {
      const caution = expect.stringContaining('Check what the run left incomplete')
      const advice = await adviceAfter(MINUTE_MS, 'interrupted', ids)
      expect(advice).toMatchObject({ steps: caution, reply: caution })
    })
  })

  it('include making sure that an interrupted function has stopped', async () => {
    const { report } = await adviceAfter(27 * DAY_MS, 'interrupted', ['a'])
    expect(report).toMatch(/Make sure that its function has stopped, .* then rerun/)
  })
})
