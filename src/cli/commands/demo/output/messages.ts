import { duration } from '../../../terminal/text.ts'
import type { DemoEvent, SceneConfig } from '../scene/protocol.ts'
import type { Summary } from '../scene/summary.ts'

export function describeScene(config: SceneConfig): string {
  const { scene, lock, processes, taskMs, ttlMs, backend } = config
  const subject = processes === 1 ? '1 process needs' : `${processes} processes need`
  const intro = `${subject} the lock ${lock} for a ${taskMs} ms task.`
  if (scene === 'line') return intro
  if (scene === 'try') return `${intro} Each tries once, at the same moment.`
  // The SQLite engine detects dead processes without waiting for the TTL.
  const expiry = backend.engine === 'sqlite' ? 'ends with it' : `expires within ${ttlMs} ms`
  return (
    `${intro} The first holder is killed halfway through, and its lease ${expiry}. ` +
    'Each task writes to a store that rejects stale fencing tokens.'
  )
}

/** The text that follows the name of the worker or store, and its style. Empty if not shown. */
export function describeEvent(event: DemoEvent, showValue: boolean): [string?, ('good' | 'bad')?] {
  switch (event.type) {
    case 'tries':
      return ['tries to acquire the lock']
    case 'waits': {
      const holder = event.holder ? ` (${event.holder} holds the lock)` : ''
      return [`waits at position ${event.ahead + 1} in the queue${holder}`]
    }
    case 'refused':
      return [`gives up because ${event.holder ?? 'another process'} holds the lock`, 'bad']
    case 'acquires': {
      const value = showValue ? `value ${event.value}, ` : ''
      return [`acquires the lock: ${value}fencing token ${event.fence}`, 'good']
    }
    case 'succeeds':
      return [`takes over ${duration(Math.max(0, event.afterMs))} after ${event.dead} died`, 'good']
    case 'executes':
      return [`runs the task ${progressBar(event.progress, 20)}`]
    case 'writes': {
      const write = `the ${event.late ? 'late ' : ''}write from ${event.process}`
      if (event.accepted) return [`accepts ${write}: token ${event.fence}`, 'good']
      return [`rejects ${write}: token ${event.fence} is older than ${event.largest}`, 'bad']
    }
    case 'completes':
      return ['completes the task']
    case 'releases':
      return ['releases the lock']
    case 'released':
      return event.confirmed ? [] : ['finds that its lease had already expired', 'bad']
    case 'killed':
      if (!event.planned) return [`exits unexpectedly (${event.signal})`, 'bad']
      return [`is killed (${event.signal}) with a write still in flight`, 'bad']
    case 'loses':
      return [`loses the lock: ${event.message}`, 'bad']
    case 'fails':
      return [`fails: ${event.message}`, 'bad']
  }
}

export function describeResult(summary: Summary): string {
  const { overlaps, interrupted, ok, granted, failed, scene } = summary
  if (overlaps > 0) return 'More than one process held the lock at a time.'
  if (interrupted) return 'Interrupted. All processes have stopped.'
  if (!ok) return `The demo did not finish as expected: ${granted} granted, ${failed} failed.`
  if (scene === 'try') return 'Exactly one process acquired the lock.'
  if (scene === 'crash') return 'The holder died, a waiter took over, and the late write failed.'
  return 'Every process held the lock, one at a time.'
}

/** Suggests the same scene on Redis, invoked the way this run was. */
export function suggestRedis({ scene }: SceneConfig, env: NodeJS.ProcessEnv): string {
  const launcher = env['npm_lifecycle_event']
  // The argument of npx is unknown, and the bare package name could fetch from the registry.
  if (launcher === 'npx') return 'Try it on Redis: run the same command with --redis'
  const command = launcher === 'demo' ? 'npm run demo --' : 'holdfast demo'
  return `Try it on Redis: ${command}${scene === 'line' ? '' : ` --${scene}`} --redis`
}

export function progressBar(progress: number, width: number): string {
  const bar = '█'.repeat(Math.round(progress * width)).padEnd(width, '░')
  return `${bar} ${Math.round(progress * 100)}%`
}
