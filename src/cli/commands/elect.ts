import { setTimeout as wait } from 'node:timers/promises'
import { EngineError, type Leadership, ReplicaError } from '../../index.ts'
import { parse, textOf } from '../common/arguments.ts'
import { urlOf } from '../common/connection.ts'
import { EXIT, usageError } from '../common/exit.ts'
import { pauseMs } from '../run/connect.ts'
import { readWish, type Wish } from '../run/options.ts'
import { granted, type Means, underLease, untilStarted, withVoice } from '../run/session.ts'
import { ELECT } from '../specs/run.ts'
import type { CommandStreams } from '../terminal/streams.ts'

/** Runs a command while leading, and resolves to the exit code. */
export async function elect(args: readonly string[], world: CommandStreams): Promise<number> {
  const parsed = parse(ELECT, args)
  const url = urlOf(parsed, world.env)
  const wish = readWish(ELECT, parsed)
  const again = parsed.options['again'] === true
  const note = textOf(parsed, 'note')
  if (note !== undefined && Buffer.byteLength(note) > 1024) {
    throw usageError('--note must be at most 1 KiB of UTF-8.')
  }
  // Who stands for ever does so from the start, also where the machines are started together.
  const isEndless = again && wish.timeoutMs === undefined
  const untilMs = isEndless ? Number.POSITIVE_INFINITY : wish.untilMs
  const aim = { command: ELECT.name, url, env: world.env, lock: wish.name, untilMs }
  return await withVoice(parsed, aim, async (means) => {
    for (let turn = 0; ; turn++) {
      const current = turn === 0 ? wish : anew(wish)
      const campaign = async (): Promise<Leadership | undefined> => {
        return await stand(means, current, note)
      }
      const endMs = isEndless ? Number.POSITIVE_INFINITY : current.untilMs
      const { code, lost } = await untilStarted(async () => {
        const leadership = await (again ? insist(means, campaign, turn > 0, endMs) : campaign())
        if (leadership === undefined) return { code: EXIT.timeout, lost: false }
        return await underLease(leadership, wish, means)
      }, wish)
      if (!lost || !again) return code
      // Who asked holdfast to end meanwhile does not want it to stand again.
      if (means.signals.endCode !== undefined) return means.signals.endCode
    }
  })
}

/** Each campaign has the whole time to wait. */
function anew(wish: Wish): Wish {
  return { ...wish, untilMs: performance.now() + (wish.timeoutMs ?? Number.NEGATIVE_INFINITY) }
}

async function stand(
  means: Means,
  wish: Wish,
  note: string | undefined,
): Promise<Leadership | undefined> {
  return await granted(means, { ...wish, refusedCode: EXIT.timeout }, (holdfast, options) => {
    const campaign = { ...options, ...(note === undefined ? {} : { note }) }
    return holdfast.election(wish.name).campaign(campaign)
  })
}

/**
 * Campaigns until it is answered. Once a candidate has stood, whatever the engine fails with may
 * pass: a server out of memory for a minute must not leave a service without a leader for ever.
 */
async function insist(
  means: Means,
  campaign: () => Promise<Leadership | undefined>,
  hasStood: boolean,
  untilMs: number,
): Promise<Leadership | undefined> {
  const { holdfast, signals, silence } = means
  let stood = hasStood
  const off = holdfast.on('waiting', () => {
    stood = true
  })
  try {
    for (let failures = 0; ; failures++) {
      try {
        return await campaign()
      } catch (error) {
        // The server had granted the lock: the candidate stood, though it never had to wait.
        stood ||= error instanceof ReplicaError
        if (!stood || !(error instanceof EngineError) || signals.waiting.aborted) throw error
        // Else a candidate with --wait would go on for as long as the engine fails.
        if (performance.now() >= untilMs) throw error
        silence.begins(error as Error, 0)
        await wait(pauseMs(failures), undefined, { signal: signals.waiting })
      }
    }
  } finally {
    off()
  }
}
