import { Logger } from '@nestjs/common'
import type { ModulesContainer } from '@nestjs/core'
import { quote } from '../core/contract/errors.ts'
import { checkName, checkObject } from '../core/options/validation.ts'
import { sharedState } from '../core/util/copies.ts'
import type { Holdfast } from '../index.ts'
import {
  type JobErrorContext,
  type JobRunContext,
  type ScheduleOptions,
  schedule,
  type Timing,
} from '../schedule/index.ts'

/** Decorates a method that takes the context of a job, or nothing. */
export type ScheduledDecorator = <M extends (context: JobRunContext) => unknown>(
  target: object,
  key: string | symbol,
  descriptor: TypedPropertyDescriptor<M>,
) => void

interface Declaration {
  readonly target: object
  readonly key: string | symbol
  readonly name: string
  readonly options: Timing & ScheduleOptions
}

/** Copies of any version share this list, so the fields of a declaration are fixed. */
function declared(): Declaration[] {
  return sharedState<Declaration[]>(globalThis, 'nestjs.scheduled', () => [])
}

/**
 * Passes a method of a provider or controller to `schedule` once the application has started, so
 * that each tick runs on one replica. Without `onError`, failures go to NestJS's logger and to the
 * Holdfast's `error` listeners.
 * @example
 * ```ts
 * class Reports {
 *   @Scheduled('report', { cron: '30 2 * * *', retries: 2, retryDelayMs: 60_000 })
 *   async build({ tick, signal }: JobRunContext) {}
 * }
 * ```
 */
export function Scheduled(name: string, options: Timing & ScheduleOptions): ScheduledDecorator {
  checkName(name)
  checkObject('options', options)
  return (target, key, descriptor: PropertyDescriptor | undefined) => {
    if (typeof descriptor?.value !== 'function' || typeof target === 'function') {
      throw new TypeError('@Scheduled needs an instance method and "experimentalDecorators".')
    }
    declared().push({ target, key, name, options })
  }
}

/** Starts the jobs of an application's providers and controllers. They stop with the Holdfast. */
export function startScheduled(holdfast: Holdfast, modules: ModulesContainer | undefined): void {
  const declarations = declared()
  if (declarations.length === 0) return
  if (modules === undefined) {
    throw new Error('@Scheduled needs the same copy of @nestjs/core as the application.')
  }
  const wrappers = [...modules.values()].flatMap(({ providers, controllers }) => [
    ...providers.values(),
    ...controllers.values(),
  ])
  // An alias has the same instance as its provider.
  const byInstance = new Map(wrappers.map((wrapper) => [wrapper.instance as object, wrapper]))
  const jobs = declarations.flatMap((declaration) =>
    [...byInstance]
      .filter(([instance]) => Object.prototype.isPrototypeOf.call(declaration.target, instance))
      .map(([instance, wrapper]) => ({ ...declaration, instance, wrapper })),
  )
  for (const { name, wrapper } of jobs) {
    if (wrapper.isDependencyTreeStatic() && !wrapper.isTransient) continue
    throw new TypeError(
      `Job ${quote(name)} is in ${wrapper.name}, which is transient or request-scoped. ` +
        'Move @Scheduled to a singleton provider.',
    )
  }
  const logFailure = (error: unknown, { name }: JobErrorContext): void => {
    new Logger(`Holdfast job ${name}`).error(error)
    holdfast.runtime.reportError(name, error)
  }
  for (const { name, options, instance, key } of jobs) {
    // The method is looked up late, so that other decorators apply in any order.
    const job = (context: JobRunContext): unknown =>
      Reflect.get(instance, key).call(instance, context)
    schedule(holdfast, name, { ...options, onError: options.onError ?? logFailure }, job)
  }
}
