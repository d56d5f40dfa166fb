import type { LeaseFlaw, LeaseMachine, LeaseState, LeaseStep } from './leases-explore.ts'

/**
 * The pause after a change of history, as a machine with few states: a mutex on one primary, whose
 * data has a copy that is any number of writes behind, on a replica or on the disk.
 *
 * Time is counted in ticks, in which all leases and pauses run down together. A holder counts from
 * the moment of its grant, which is the latest that it may.
 */
export interface PauseConfig {
  /** How many ticks the leases of each process last. */
  readonly lives: readonly number[]
  /** What may befall the servers, and how often in all. */
  readonly events: readonly PauseEvent[]
  readonly faults: number
  /** How many processes may crash, and start anew without a memory. */
  readonly crashes: number
  /** Whether the record forgets the life of leases that nobody asks for again. */
  readonly forgets?: boolean
  /** A rule of the protocol that is left out, to see what it is there for. */
  readonly without?: PauseRule
  /** Something that is taken for granted, and does not hold. */
  readonly despite?: PauseAssumption
  /** Whether a holder that is told of its loss is no flaw: so the search goes on to an overlap. */
  readonly mayLose?: boolean
}

export type PauseEvent =
  /** The primary dies, and the copy takes its place. */
  | 'promotion'
  /** The copy takes its place and the primary follows it: where they are equal, nothing is lost. */
  | 'switch'
  /** The primary dies, and starts again with what the copy has. */
  | 'restart'
  /** The primary dies, and starts again with nothing. */
  | 'loss of all'

export type PauseRule =
  | 'a new history pauses'
  | 'a pause lasts as long as the longest lease'
  | 'a release grants nobody in a pause'
  | 'who has not greeted releases nothing'
  | 'a holder gets its lease back'
  | 'a pause is over when a greeting says so'
  | 'an old connection greets again'
  | 'a record that is gone pauses'
  | 'the record stands before a grant'
  | 'who holds or waits keeps the record'
  | 'only an unbroken connection proves'
  | 'a proof is for one history'
  | 'a proof ends no earlier pause'
  | 'a life is forgotten when all have told theirs again'
  | 'a process remembers a life that the record is about to forget'

export type PauseAssumption =
  | 'the copy has the record'
  | 'the copy knows the longest lease'
  | 'everybody remembers'

const FAULTS = 0
const CRASHES = 1
/** The number of the last history. */
const NEWEST = 2
const PRIMARY = 3
const SERVERS = 4

// Of each server.
const UP = 0
const HISTORY = 1
/** The history that goes on in this one without a loss, as a former primary can tell. */
const PROVES = 2
/** The data begin here: who holds the lock, under which fence and how long, and who waits. */
const HOLDER = 3
const FENCE = 4
const LEFT = 5
const LINE = 6
/** The record: of which history, the longest life, and what is left of the pause. */
const RECORD = 7
const LIFE = 8
const PAUSE = 9
/** The history before that, and what is left of the pause that was on in it. */
const BEFORE = 10
const EARLIER = 11
/** The longest life that was told before it was to be told again, and who has done so since. */
const LIFE_BEFORE = 12
const TOLD = 13
const SERVER_SIZE = 14

// Of each process.
const PHASE = 0
const LEASE = 1
const HELD = 2
/** The last history that it greeted. */
const KNOWS = 3
/** The proof that it carries: which history goes on in which. */
const FROM = 4
const TO = 5
/** For each server: the history that the open connection greeted, and what is left of the pause. */
const GREETED = 6
const PAUSED = 8
/** The longest life that it remembers, and the longest that the record had when it greeted last. */
const HEARD = 10
const SEEN = 11
const PROCESS_SIZE = 12

const ASKING = 0
const HOLDING = 1
/** Its release was sent, and not answered. */
const LEAVING = 2
const REFUSED = 3

/** An identity that no process speaks for any more. */
const NOBODY = 9

type Add = (label: string, change: (next: LeaseState) => void, fair?: boolean) => void

export class PauseMachine implements LeaseMachine {
  readonly config: PauseConfig
  readonly #all: readonly number[]

  constructor(config: PauseConfig) {
    this.config = config
    this.#all = config.lives.map((_, process) => process)
  }

  get clients(): number {
    return this.#all.length
  }

  start(): LeaseState {
    const state = Buffer.alloc(SERVERS + 2 * SERVER_SIZE + PROCESS_SIZE * this.clients)
    state[NEWEST] = 1
    for (const server of [0, 1]) {
      state[of(server, UP)] = 1
      state[of(server, HISTORY)] = 1
    }
    return state
  }

  key(state: LeaseState): string {
    return state.toString('latin1')
  }

  flaw(state: LeaseState): LeaseFlaw | undefined {
    const phases = this.#all.map((process) => state[by(process, PHASE)])
    if (phases.includes(REFUSED)) return 'refused'
    return phases.filter((phase) => phase === HOLDING).length > 1 ? 'overlap' : undefined
  }

  steps(state: LeaseState): LeaseStep[] {
    const steps: LeaseStep[] = []
    const add: Add = (label, change, fair = true) => {
      const next = Buffer.from(state)
      change(next)
      rankFences(next, this.#all)
      const granted = this.#all.find(
        (process) => next[by(process, PHASE)] === HOLDING && state[by(process, PHASE)] !== HOLDING,
      )
      const step = { label: () => label, state: next, fair }
      steps.push(granted === undefined ? step : { ...step, granted })
    }
    const primary = read(state, PRIMARY)
    for (const process of this.#all) {
      const phase = state[by(process, PHASE)]
      const greeted = state[by(process, GREETED + primary)] !== 0
      const paused = state[by(process, PAUSED + primary)] !== 0
      if (!greeted || paused || !this.#hasTold(state, process)) {
        add(`${process} greets`, (next) => this.#greet(next, process))
      }
      if (this.config.forgets === true) this.#greetsForLess(state, process, add)
      if (phase === ASKING) this.#asks(state, process, add)
      if (phase === HOLDING) this.#renews(state, process, add)
      if (phase === HOLDING || phase === LEAVING) this.#releases(state, process, add)
      this.#proves(state, process, add)
      if (read(state, CRASHES) < this.config.crashes) {
        add(`${process} crashes`, (next) => this.#crash(next, process), false)
      }
    }
    add('time passes', (next) => this.#tick(next))
    this.#keepsCopy(state, add)
    this.#forgets(state, add)
    if (read(state, FAULTS) < this.config.faults) this.#strikes(state, add)
    return steps
  }

  #has(rule: PauseRule): boolean {
    return this.config.without !== rule
  }

  #life(process: number): number {
    return this.config.lives[process] as number
  }

  /** A greeting is repeated long before the record forgets what it told. */
  #hasTold(state: LeaseState, process: number): boolean {
    if (this.config.forgets !== true) return true
    return (read(state, of(read(state, PRIMARY), TOLD)) & (1 << process)) !== 0
  }

  /** So much time has passed that everybody has greeted who holds or waits. */
  #mayForget(state: LeaseState): boolean {
    const server = read(state, PRIMARY)
    if (state[of(server, RECORD)] !== state[of(server, HISTORY)]) return false
    if (!this.#has('a life is forgotten when all have told theirs again')) return true
    return this.#all.every(
      (process) =>
        this.#hasTold(state, process) ||
        (state[by(process, PHASE)] !== HOLDING &&
          state[of(server, HOLDER)] !== process + 1 &&
          (read(state, of(server, LINE)) & (1 << process)) === 0),
    )
  }

  /** Who has not greeted for so long does so before it asks for anything. */
  #forgetLives(next: LeaseState, server: number): void {
    for (const process of this.#all) {
      if (!this.#hasTold(next, process)) this.#breaksFor(next, process, server)
    }
    next[of(server, LIFE_BEFORE)] = read(next, of(server, LIFE))
    next[of(server, LIFE)] = 0
    next[of(server, TOLD)] = 0
  }

  /** A process may greet because of a short lease, while it has a long one besides. */
  #greetsForLess(state: LeaseState, process: number, add: Add): void {
    const least = Math.min(...this.config.lives)
    add(`${process} greets for a short lease`, (next) => this.#greet(next, process, least))
    if (!this.#mayForget(state)) return
    add(`${process} greets for a short lease, and lives are to be told again`, (next) => {
      this.#forgetLives(next, read(next, PRIMARY))
      this.#greet(next, process, least)
    })
  }

  /** `own` is the life that it tells. */
  #greet(next: LeaseState, process: number, own = this.#life(process)): void {
    const server = read(next, PRIMARY)
    const [record, life, pause] = [RECORD, LIFE, PAUSE].map((field) => of(server, field)) as [
      number,
      number,
      number,
    ]
    const history = read(next, of(server, HISTORY))
    const before = read(next, record)
    const known = read(next, by(process, KNOWS))
    if (before !== history) {
      next[of(server, BEFORE)] = before
      next[of(server, EARLIER)] = read(next, pause)
      // Of a record that is gone the process remembers what it heard.
      const heard = before === 0 ? read(next, by(process, HEARD)) : 0
      next[life] = Math.max(read(next, life), own, heard)
      const lost = before === 0 ? known !== 0 && this.#has('a record that is gone pauses') : true
      const longest = this.#has('a pause lasts as long as the longest lease')
      const lasts = longest ? longestLife(next, server) : own
      next[pause] = lost && this.#has('a new history pauses') ? lasts : 0
      next[record] = history
    } else if (known !== history && next[pause] !== 0) {
      next[pause] = read(next, pause) + Math.max(0, own - longestLife(next, server))
    }
    next[life] = Math.max(read(next, life), own)
    const remembers = this.#has('a process remembers a life that the record is about to forget')
    next[by(process, KNOWS)] = history
    next[by(process, HEARD)] = remembers ? longestLife(next, server) : read(next, life)
    next[by(process, SEEN)] = longestLife(next, server)
    // Before it asks for a longer lease than the record knows of, it greets once more.
    if (read(next, life) < this.#life(process)) return this.#breaksFor(next, process, server)
    if (this.config.forgets === true) {
      next[of(server, TOLD)] = read(next, of(server, TOLD)) | (1 << process)
    }
    next[by(process, GREETED + server)] = history
    next[by(process, PAUSED + server)] = read(next, pause)
  }

  /** A claim, or the look of a place that waits. */
  #asks(state: LeaseState, process: number, add: Add): void {
    const server = read(state, PRIMARY)
    if (state[by(process, GREETED + server)] === 0) return
    const holder = state[of(server, HOLDER)]
    if (holder === process + 1) {
      add(`${process} hears that it holds`, (next) => {
        next[of(server, LEFT)] = this.#life(process)
        this.#hold(next, process, read(next, of(server, FENCE)))
      })
      return
    }
    const join = (next: LeaseState) => {
      next[of(server, LINE)] = read(next, of(server, LINE)) | (1 << process)
    }
    if (holder === 0 && state[by(process, PAUSED + server)] === 0) {
      this.#grants(state, `${process} asks`, join, add)
    } else add(`${process} waits`, join)
  }

  /** Somebody of the line gets the free lock, and hears of it or not. */
  #grants(state: LeaseState, why: string, change: (next: LeaseState) => void, add: Add): void {
    const server = read(state, PRIMARY)
    const after = Buffer.from(state)
    change(after)
    for (const process of this.#all) {
      if ((read(after, of(server, LINE)) & (1 << process)) === 0) continue
      const grant = (next: LeaseState) => {
        change(next)
        const fence = 1 + largestFence(next, this.#all)
        next[of(server, HOLDER)] = process + 1
        next[of(server, FENCE)] = fence
        next[of(server, LEFT)] = this.#life(process)
        next[of(server, LINE)] = read(next, of(server, LINE)) & ~(1 << process)
        return fence
      }
      add(`${why}, ${process} is granted`, (next) => this.#hold(next, process, grant(next)))
      add(`${why}, ${process} is granted unheard`, grant, false)
    }
  }

  #hold(next: LeaseState, process: number, fence: number): void {
    next[by(process, PHASE)] = HOLDING
    next[by(process, LEASE)] = this.#life(process)
    next[by(process, HELD)] = fence
  }

  #renews(state: LeaseState, process: number, add: Add): void {
    const server = read(state, PRIMARY)
    if (state[by(process, GREETED + server)] === 0) return
    const fence = read(state, by(process, HELD))
    const back =
      this.#has('a holder gets its lease back') &&
      state[by(process, PAUSED + server)] !== 0 &&
      fence >= read(state, of(server, FENCE))
    const held = state[of(server, HOLDER)] === process + 1
    add(`${process} renews`, (next) => {
      if (held || back) {
        next[of(server, HOLDER)] = process + 1
        next[of(server, FENCE)] = fence
        next[of(server, LEFT)] = this.#life(process)
        next[of(server, LINE)] = read(next, of(server, LINE)) & ~(1 << process)
        this.#hold(next, process, fence)
      } else if (this.config.mayLose) this.#leave(next, process)
      else next[by(process, PHASE)] = REFUSED
    })
  }

  #releases(state: LeaseState, process: number, add: Add): void {
    const server = read(state, PRIMARY)
    const greeted = state[by(process, GREETED + server)] !== 0
    if (!greeted && this.#has('who has not greeted releases nothing')) return
    const free = (next: LeaseState) => {
      if (next[of(server, HOLDER)] !== process + 1) return
      next[of(server, HOLDER)] = 0
      next[of(server, LEFT)] = 0
    }
    const heard = (next: LeaseState) => {
      free(next)
      this.#leave(next, process)
    }
    const unheard = (next: LeaseState) => {
      free(next)
      next[by(process, PHASE)] = LEAVING
      next[by(process, LEASE)] = 0
      next[by(process, HELD)] = 0
    }
    const paused = state[by(process, PAUSED + server)] !== 0
    const grants = !paused || !this.#has('a release grants nobody in a pause')
    const after = Buffer.from(state)
    heard(after)
    if (grants && after[of(server, HOLDER)] === 0 && after[of(server, LINE)] !== 0) {
      this.#grants(state, `${process} releases`, heard, add)
      this.#grants(state, `${process} releases unheard`, unheard, add)
    } else {
      add(`${process} releases`, heard)
      add(`${process} releases unheard`, unheard, false)
    }
  }

  /** A process asks the former primary whether anything was lost, and tells the new one. */
  #proves(state: LeaseState, process: number, add: Add): void {
    const server = read(state, PRIMARY)
    const former = 1 - server
    const from = read(state, of(former, PROVES))
    const asked = this.#has('only an unbroken connection proves') ? GREETED + former : KNOWS
    if (from !== 0 && state[by(process, asked)] === from) {
      add(`${process} gets a proof`, (next) => {
        next[by(process, FROM)] = from
        next[by(process, TO)] = read(state, of(former, HISTORY))
      })
    }
    if (state[by(process, FROM)] === 0 || state[by(process, GREETED + server)] === 0) return
    add(`${process} tells its proof`, (next) => {
      const fits =
        next[of(server, BEFORE)] === next[by(process, FROM)] &&
        (next[of(server, RECORD)] === next[by(process, TO)] ||
          !this.#has('a proof is for one history'))
      if (fits) {
        const earlier = read(next, of(server, EARLIER))
        next[of(server, PAUSE)] = this.#has('a proof ends no earlier pause') ? earlier : 0
      }
      next[by(process, FROM)] = 0
      next[by(process, TO)] = 0
      next[by(process, PAUSED + server)] = read(next, of(server, PAUSE))
    })
  }

  #crash(next: LeaseState, process: number): void {
    next[CRASHES] = read(next, CRASHES) + 1
    next.fill(0, by(process, 0), by(process, PROCESS_SIZE))
    this.#leave(next, process)
  }

  /** It has done with its identity, and asks under another from now on. */
  #leave(next: LeaseState, process: number): void {
    for (const field of [PHASE, LEASE, HELD]) next[by(process, field)] = 0
    for (const server of [0, 1]) {
      if (next[of(server, HOLDER)] === process + 1) next[of(server, HOLDER)] = NOBODY
      next[of(server, LINE)] = read(next, of(server, LINE)) & ~(1 << process)
    }
  }

  #tick(next: LeaseState): void {
    for (const server of [0, 1]) {
      for (const field of [LEFT, PAUSE, EARLIER]) count(next, of(server, field))
      if (next[of(server, LEFT)] === 0) next[of(server, HOLDER)] = 0
    }
    const over = this.#has('a pause is over when a greeting says so') ? 1 : 0
    for (const process of this.#all) {
      for (const server of [0, 1]) count(next, by(process, PAUSED + server), over)
      if (next[by(process, PHASE)] !== HOLDING) continue
      count(next, by(process, LEASE))
      if (next[by(process, LEASE)] === 0) this.#leave(next, process)
    }
  }

  #keepsCopy(state: LeaseState, add: Add): void {
    // A loss of all leaves nothing of it.
    if (this.config.events.every((event) => event === 'loss of all')) return
    const server = read(state, PRIMARY)
    const other = 1 - server
    if (state[of(other, UP)] === 1) {
      if (!areEqual(state)) add('the copy catches up', (next) => copy(next, server, other))
      return
    }
    const back = (proves: number) => (next: LeaseState) => {
      copy(next, server, other)
      next[of(other, UP)] = 1
      next[of(other, HISTORY)] = read(next, of(server, HISTORY))
      next[of(other, PROVES)] = proves
    }
    add('the former primary follows', back(0))
    // Its disk had an earlier moment of its history, from which it can go on as well.
    add('the former primary follows from where its disk was', back(read(state, of(other, HISTORY))))
  }

  /** The record goes when nobody has used the server for long. */
  #forgets(state: LeaseState, add: Add): void {
    const server = read(state, PRIMARY)
    if (state[of(server, RECORD)] === 0 || state[of(server, PAUSE)] !== 0) return
    const held =
      state[of(server, HOLDER)] !== 0 ||
      state[of(server, LINE)] !== 0 ||
      this.#all.some((process) => state[by(process, PHASE)] === HOLDING)
    if (held && this.#has('who holds or waits keeps the record')) return
    add('the record expires', (next) => {
      for (const each of [0, 1]) {
        next.fill(0, of(each, RECORD), of(each, SERVER_SIZE))
      }
      for (const process of this.#all) {
        next[by(process, KNOWS)] = 0
        next[by(process, HEARD)] = 0
        next[by(process, SEEN)] = 0
        if (this.#has('the record stands before a grant')) next[by(process, GREETED + server)] = 0
      }
    })
  }

  #strikes(state: LeaseState, add: Add): void {
    const server = read(state, PRIMARY)
    const other = 1 - server
    const { events, despite } = this.config
    const strike = (event: PauseEvent, change: (next: LeaseState, history: number) => void) => {
      if (!events.includes(event)) return
      const label = `${event}${event === 'switch' && areEqual(state) ? ' without a loss' : ''}`
      const struck = (next: LeaseState) => {
        next[FAULTS] = read(next, FAULTS) + 1
        next[NEWEST] = read(next, NEWEST) + 1
        change(next, read(next, NEWEST))
      }
      add(label, struck, false)
    }
    const longest = longestLife(state, server)
    const remember = this.#all.every(
      (process) => state[by(process, KNOWS)] !== 0 && read(state, by(process, SEEN)) >= longest,
    )
    if (remember || despite === 'everybody remembers') {
      strike('loss of all', (next, history) => {
        for (const each of [0, 1]) next.fill(0, of(each, HOLDER), of(each, SERVER_SIZE))
        this.#begins(next, server, history)
        this.#breaks(next, server)
      })
    }
    const has = state[of(other, RECORD)] !== 0 || state[of(server, RECORD)] === 0
    const knows = longestLife(state, other) >= longest
    if (state[of(other, UP)] === 0) return
    if (!has && despite !== 'the copy has the record') return
    if (!knows && despite === undefined) return
    strike('restart', (next, history) => {
      copy(next, other, server)
      this.#begins(next, server, history)
      this.#breaks(next, server)
    })
    strike('promotion', (next, history) => {
      const before = read(next, of(server, HISTORY))
      next[PRIMARY] = other
      this.#begins(next, other, history)
      this.#breaks(next, server)
      next.fill(0, of(server, 0), of(server, SERVER_SIZE))
      next[of(server, HISTORY)] = before
    })
    strike('switch', (next, history) => {
      const before = areEqual(next) ? read(next, of(server, HISTORY)) : 0
      next[PRIMARY] = other
      this.#begins(next, other, history)
      copy(next, other, server)
      next[of(server, HISTORY)] = history
      next[of(server, PROVES)] = before
    })
  }

  #begins(next: LeaseState, server: number, history: number): void {
    const other = 1 - server
    next[of(server, HISTORY)] = history
    next[of(server, PROVES)] = 0
    if (next[of(other, UP)] === 1) {
      next[of(other, HISTORY)] = history
      next[of(other, PROVES)] = 0
    }
    // No server is a replica and the primary again within the time after which a connection that
    // was silent greets anew.
    if (this.#has('an old connection greets again')) this.#breaks(next, server)
  }

  #breaks(next: LeaseState, server: number): void {
    for (const process of this.#all) this.#breaksFor(next, process, server)
  }

  #breaksFor(next: LeaseState, process: number, server: number): void {
    next[by(process, GREETED + server)] = 0
    next[by(process, PAUSED + server)] = 0
  }
}

const of = (server: number, field: number): number => SERVERS + server * SERVER_SIZE + field

const by = (process: number, field: number): number =>
  SERVERS + 2 * SERVER_SIZE + process * PROCESS_SIZE + field

const read = (state: LeaseState, at: number): number => state[at] as number

function longestLife(state: LeaseState, server: number): number {
  return Math.max(read(state, of(server, LIFE)), read(state, of(server, LIFE_BEFORE)))
}

function count(next: LeaseState, at: number, least = 0): void {
  if (next[at] !== 0) next[at] = Math.max(read(next, at) - 1, least)
}

function copy(next: LeaseState, from: number, to: number): void {
  next.copy(next, of(to, HOLDER), of(from, HOLDER), of(from, SERVER_SIZE))
}

function areEqual(state: LeaseState): boolean {
  const [one, other] = [0, 1].map((server) =>
    state.subarray(of(server, HOLDER), of(server, SERVER_SIZE)),
  ) as [Buffer, Buffer]
  return one.equals(other)
}

function fencesAt(processes: readonly number[]): number[] {
  return [of(0, FENCE), of(1, FENCE), ...processes.map((process) => by(process, HELD))]
}

function largestFence(state: LeaseState, processes: readonly number[]): number {
  return Math.max(...fencesAt(processes).map((at) => read(state, at)))
}

/** Only their order counts: numbered anew, they stay small. */
function rankFences(next: LeaseState, processes: readonly number[]): void {
  const places = fencesAt(processes)
  const fences = [...new Set([0, ...places.map((at) => read(next, at))])].sort((a, b) => a - b)
  for (const at of places) next[at] = fences.indexOf(read(next, at))
}
