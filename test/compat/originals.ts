import { createRequire } from 'node:module'

/** The original packages, typed as their compatibility layers so that tests can compare both. */
const load = createRequire(import.meta.url)

export type RedlockModule = typeof import('holdfast/redlock')
export type SemaphoreModule = typeof import('holdfast/redis-semaphore')

export const originalRedlock = load('redlock') as RedlockModule
export const originalSemaphore = load('redis-semaphore') as SemaphoreModule
