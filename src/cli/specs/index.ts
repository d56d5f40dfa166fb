import type { CommandSpec } from '../common/arguments/spec.ts'
import { DEMO } from './demo.ts'
import { BENCH, DOCTOR } from './diagnostics.ts'
import { JOBS } from './jobs.ts'
import { LIST, RECOVERY, RELEASE, SHOW, STATUS, WATCH } from './locks.ts'
import { ELECT, RUN } from './run.ts'
import { COMPLETION, MYSQL, POSTGRES } from './setup.ts'
import { UI } from './ui.ts'

/** All commands, in the order that the help lists them. */
export const COMMAND_SPECS: readonly CommandSpec[] = [
  RUN,
  ELECT,
  STATUS,
  LIST,
  SHOW,
  WATCH,
  UI,
  JOBS,
  RELEASE,
  RECOVERY,
  DOCTOR,
  BENCH,
  DEMO,
  POSTGRES,
  MYSQL,
  COMPLETION,
]
