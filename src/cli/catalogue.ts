import type { CommandSpec } from './common/spec.ts'
import { COMPLETION, DOCTOR, LIST, POSTGRES, RELEASE, SHOW, WATCH } from './specs/looking.ts'
import { BENCH, DEMO, ELECT, RUN } from './specs/running.ts'

/** Every command, in the order of the help. */
export const CATALOGUE: readonly CommandSpec[] = [
  RUN,
  ELECT,
  LIST,
  SHOW,
  WATCH,
  RELEASE,
  DOCTOR,
  BENCH,
  DEMO,
  POSTGRES,
  COMPLETION,
]
