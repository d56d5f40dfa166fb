import { queueEntry } from './contract/steps.ts'
import type { ContractEnvironment } from './contract/suite.ts'

/** @deprecated Use {@link ContractEnvironment}. */
export type World = ContractEnvironment

/** @deprecated Use {@link queueEntry}. */
export const place: typeof queueEntry = queueEntry
