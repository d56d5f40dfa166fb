import type { ForceReleaseOptions, ListOptions } from '../admin/inspection.ts'
import type { Finding } from '../contract/finding.ts'
import type { CloseOptions } from '../holdfast.ts'
import type { CampaignOptions, ObserveOptions } from '../locks/election.ts'
import type { PermitOptions, SemaphoreOptions } from '../locks/semaphore.ts'
import type {
  AcquireOptions,
  HandoverOptions,
  LeaseOptions,
  MutexOptions,
  RenewOptions,
  RunOptions,
} from './options.ts'

/** The options that a call knows. */
export interface OptionNames {
  /** The call, for messages. */
  readonly of: string
  readonly all: ReadonlySet<string>
}

/** Takes what is told once about an option that has no effect. */
export type Warn = (finding: Finding) => void

type Names<T> = Readonly<Record<keyof T, true>>

const calls: OptionNames[] = []

/** Names every option of a call: the types tell where one is missing or too many. */
export function optionNames<T>(of: string, names: Names<T>): OptionNames {
  const made = { of, all: new Set(Object.keys(names)) }
  calls.push(made)
  return made
}

export const LEASE_OPTION_NAMES: Names<LeaseOptions> = {
  ttlMs: true,
  renew: true,
  minHoldMs: true,
  maxHoldMs: true,
  lockDelayMs: true,
  label: true,
}

const WAIT: Names<AcquireOptions> = {
  ...LEASE_OPTION_NAMES,
  timeoutMs: true,
  signal: true,
  throughOutages: true,
}

type CallName =
  | 'acquire'
  | 'acquirePermits'
  | 'run'
  | 'runPermits'
  | 'oncePer'
  | 'renew'
  | 'member'
  | 'tryAcquire'
  | 'tryPermits'
  | 'campaign'
  | 'observe'
  | 'lock'
  | 'mutex'
  | 'handover'
  | 'semaphore'
  | 'list'
  | 'forceRelease'
  | 'close'
  | 'release'
  | 'inspect'
  | 'diagnose'
  | 'leader'

/** The calls of core. Where an option belongs to several, the first is named. */
export const OF: Readonly<Record<CallName, OptionNames>> = {
  acquire: optionNames<AcquireOptions>('acquire', WAIT),
  acquirePermits: optionNames<AcquireOptions & PermitOptions>('acquire of a semaphore', {
    ...WAIT,
    permits: true,
  }),
  run: optionNames<RunOptions>('run', { ...WAIT, reentrant: true }),
  runPermits: optionNames<RunOptions & PermitOptions>('run of a semaphore', {
    ...WAIT,
    reentrant: true,
    permits: true,
  }),
  tryAcquire: optionNames<LeaseOptions & { signal: true }>('tryAcquire', {
    ...LEASE_OPTION_NAMES,
    signal: true,
  }),
  tryPermits: optionNames<LeaseOptions & PermitOptions & { signal: true }>(
    'tryAcquire of a semaphore',
    { ...LEASE_OPTION_NAMES, signal: true, permits: true },
  ),
  campaign: optionNames<CampaignOptions>('campaign', { ...WAIT, note: true }),
  observe: optionNames<ObserveOptions>('observe', { signal: true, intervalMs: true }),
  lock: optionNames<LeaseOptions>('a lock', LEASE_OPTION_NAMES),
  mutex: optionNames<MutexOptions>('mutex', { ...LEASE_OPTION_NAMES, handover: true }),
  handover: optionNames<HandoverOptions>('handover', { passes: true, withinMs: true }),
  semaphore: optionNames<SemaphoreOptions>('semaphore', { ...LEASE_OPTION_NAMES, capacity: true }),
  list: optionNames<ListOptions>('list and names', { prefix: true, limit: true, cursor: true }),
  forceRelease: optionNames<ForceReleaseOptions>('forceRelease', { only: true }),
  oncePer: optionNames<Omit<RunOptions, 'timeoutMs' | 'throughOutages'> & PermitOptions>(
    'oncePer',
    { ...LEASE_OPTION_NAMES, signal: true, reentrant: true, permits: true },
  ),
  renew: optionNames<RenewOptions>('renew', { ttlMs: true }),
  member: optionNames<PermitOptions & { lock: true }>('a member of all', {
    lock: true,
    permits: true,
  }),
  close: optionNames<CloseOptions>('close', { finishMs: true }),
  release: optionNames<object>('release', {}),
  inspect: optionNames<object>('inspect', {}),
  diagnose: optionNames<object>('diagnose', {}),
  leader: optionNames<object>('leader', {}),
}

/**
 * What people write who know other libraries, without capitals, underscores and the unit, and what
 * it is called here. The first that the call knows is meant.
 */
const MEANT: Readonly<Record<string, string>> = {
  ttlMs:
    'ttl lease leasetime leaseduration duration expire expires expiry expiration expiresin px ex locktimeout lockttl',
  timeoutMs:
    'timeout wait waittime waittimeout maxwait acquiretimeout locktimeout retries retry retrycount maxretries retrydelay retryinterval retryjitter retrytimeout attempts acquireattemptslimit',
  renew: 'autorenew autoextend autorefresh refresh refreshinterval renewal extend keepalive',
  signal: 'abortsignal abort controller',
  capacity: 'limit max size count slots concurrency maxconcurrency permits',
  permits: 'count weight tokens slots capacity',
  label: 'name owner description comment',
  prefix: 'keyprefix namespace',
  database: 'db',
  username: 'user',
  password: 'pass',
  path: 'file filename database',
  finishMs: 'timeout grace graceperiod',
}

const MOST_WARNED = 100
const warned = new Set<string>()

/**
 * Warns of each unknown option, once per process and kind of call, so that a misspelt option does
 * not go unnoticed. The call goes on, since programs pass objects of their own.
 */
export function warnUnknownOptions(options: unknown, names: OptionNames, warn: Warn): void {
  // Every take of a lock with options comes by here: nothing is made while all of them are known.
  for (const name in options as object) {
    if (!names.all.has(name)) tell(name, options as object, names, warn)
  }
}

function isPlain(options: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(options)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

/** The same options, to pass on to another public call without a second round of warnings. */
export function asChecked<T extends object>(options: T): T {
  return isPlain(options) ? Object.assign(Object.create({}) as object, options) : options
}

function tell(name: string, options: object, names: OptionNames, warn: Warn): void {
  // Handed over as a callback, a call gets what is no options: an event, or the name of a signal.
  if (!isPlain(options)) return
  // Names that a program makes up as it goes are no misspelt options.
  if (warned.size >= MOST_WARNED) return
  const seen = `Unknown option ${JSON.stringify(name)} for ${names.of}.`
  if (warned.has(seen)) return
  warned.add(seen)
  warn({
    code: 'unknown-option',
    severity: 'warning',
    seen,
    endangers: 'It has no effect.',
    advice: adviceFor(name, names),
  })
}

function adviceFor(name: string, names: OptionNames): string {
  if (names.all.size === 0) return 'This call takes no options.'
  const others = calls.filter((each) => each !== names)
  const elsewhere = others.find((each) => each.all.has(name))
  const own = meantBy(name, names.all)
  if (own === undefined && elsewhere !== undefined) return `It belongs to ${ownerOf(elsewhere)}.`
  for (const each of [names, ...others]) {
    const meant = meantBy(name, each.all)
    if (meant === undefined) continue
    const unit = meant.endsWith('Ms') ? ', in milliseconds' : ''
    return `Did you mean ${meant}${each === names ? '' : ` of ${ownerOf(each)}`}${unit}?`
  }
  return `Known are ${[...names.all].join(', ')}.`
}

/** `run` takes every option of `acquire`. */
function ownerOf(names: OptionNames): string {
  return names === OF.acquire ? 'acquire and run' : names.of
}

function meantBy(name: string, all: ReadonlySet<string>): string | undefined {
  const plain = plainName(name)
  return (
    [...all].find((each) => plainName(each) === plain) ??
    Object.keys(MEANT).find((each) => all.has(each) && MEANT[each]?.split(' ').includes(plain)) ??
    [...all].find((each) => isNearly(plainName(each), plain))
  )
}

/** `ttl_ms` and `TTL` are one name, whatever unit stands behind it. */
function plainName(name: string): string {
  return name
    .toLowerCase()
    .replaceAll(/[^a-z\d]/g, '')
    .replace(/(ms|millis|milliseconds|secs?|seconds)$/, '')
}

/** Whether one letter is wrong, missing or too many, or two have changed places. */
function isNearly(one: string, other: string): boolean {
  if (Math.min(one.length, other.length) < 4) return false
  let start = 0
  while (start < one.length && one[start] === other[start]) start++
  let end = 0
  const most = Math.min(one.length, other.length) - start
  while (end < most && one.at(-1 - end) === other.at(-1 - end)) end++
  const here = one.slice(start, one.length - end)
  const there = other.slice(start, other.length - end)
  return Math.max(here.length, there.length) <= 1 || here === `${there[1]}${there[0]}`
}
