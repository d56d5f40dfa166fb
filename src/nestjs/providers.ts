import type { ModulesContainer } from '@nestjs/core'
import { sharedState } from '../core/util/copies.ts'
import type { Holdfast } from '../index.ts'

/** NestJS's `InstanceWrapper`, which its entry point does not export. */
export type Wrapper = ReturnType<
  NonNullable<ReturnType<ModulesContainer['get']>>['getProviderByKey']
>

/** The providers and controllers of all modules. */
export function wrappersOf(modules: ModulesContainer): Wrapper[] {
  return [...modules.values()].flatMap(({ providers, controllers }) => [
    ...providers.values(),
    ...controllers.values(),
  ])
}

/** Copies of any version share the open applications, so these members are fixed. */
interface Application {
  readonly holdfast: Holdfast
  provides(instance: object): boolean
}

function openApplications(): Set<Application> {
  return sharedState(globalThis, 'nestjs.applications', () => new Set<Application>())
}

/** Caches the searches of `holdfastOf`. */
const owners = new WeakMap<object, Application>()

/** Lets `holdfastOf` find an application's providers, until the returned function is called. */
export function registerApplication(
  holdfast: Holdfast,
  modules: ModulesContainer | undefined,
): () => void {
  const application: Application = {
    holdfast,
    provides: (instance) =>
      modules !== undefined && wrappersOf(modules).some((each) => each.instance === instance),
  }
  openApplications().add(application)
  return () => void openApplications().delete(application)
}

/**
 * The Holdfast of a provider from `useFactory` or `useValue`, into which NestJS injects no property.
 * It searches on demand, because a method can be called before any lifecycle hook.
 */
export function holdfastOf(instance: object): Holdfast | undefined {
  const open = openApplications()
  let owner = owners.get(instance)
  // A value can outlive its application and be provided by the next, as in a test suite.
  if (owner === undefined || !open.has(owner)) {
    owner = [...open].findLast((each) => each.provides(instance)) ?? owner
    if (owner !== undefined) owners.set(instance, owner)
  }
  return owner?.holdfast
}
