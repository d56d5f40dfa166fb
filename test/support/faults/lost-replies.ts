import type { Engine } from '../../../src/core/contract/engine.ts'
import { EngineError } from '../../../src/core/contract/errors.ts'
import { armFault } from './armed.ts'

/** The engines that lose their next reply, each with the function that reports it. */
const losing = new WeakMap<Engine, () => void>()

/** The next call of an engine from `withLostReplies` runs, but its reply is lost. */
export async function loseReply(engine: Engine): Promise<void> {
  losing.set(engine, armFault(`a lost reply of ${engine.name}`))
}

/** Wraps an engine so that `loseReply` applies to it. */
export function withLostReplies(engine: Engine): Engine {
  const proxy: Engine = new Proxy(engine, {
    get(target, key) {
      const member: unknown = Reflect.get(target, key)
      if (typeof member !== 'function') return member
      return async (...args: unknown[]) => {
        const fire = losing.get(proxy)
        losing.delete(proxy)
        const call = Reflect.apply(member, target, args) as Promise<unknown>
        if (!fire) return await call
        fire()
        await call.catch(() => undefined)
        throw new EngineError({
          engine: engine.name,
          operation: String(key),
          outcome: 'unknown',
          transient: true,
          problem: 'the reply was lost',
        })
      }
    },
  })
  return proxy
}
