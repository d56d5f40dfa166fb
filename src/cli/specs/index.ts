import type { CommandSpec } from '../common/spec.ts'
import { DEMO } from './demo.ts'
import { BENCH, DOCTOR } from './diagnostics.ts'
import { LIST, RELEASE, SHOW, WATCH } from './locks.ts'
import { ELECT, RUN } from './run.ts'
import { COMPLETION, POSTGRES } from './setup.ts'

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
