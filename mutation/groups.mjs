/**
 * The files to mutate, and the tests that must detect their mutants. A mutant's run ends at the
 * first failure, so each list starts with the tests that are cheap and likely to fail.
 * @type {Record<string, { files: string[], tests: string[] }>}
 */
export const GROUPS = {
  loop: {
    files: [
      'src/schedule/loop/runner.ts',
      'src/schedule/claiming/claimer.ts',
      'src/schedule/claiming/record.ts',
      'src/schedule/planning/definition.ts',
    ],
    tests: [
      'src/schedule/planning/timing-in-force.test.ts',
      'src/schedule/claiming/{claimer,record}.test.ts',
      'src/schedule/loop/runner.test.ts',
      'src/core/jobs/outcomes.test.ts',
      'src/schedule/{planning/plan,families/decision-table}.test.ts',
      'src/schedule/**/{deadline,row,run}.test.ts',
      'src/schedule/families/family-controls.test.ts',
      'src/schedule/{index,repair,warnings}.test.ts',
      'src/schedule/planning/{owed,restart}.test.ts',
      'src/schedule/controls.test.ts',
      'src/schedule/planning/standby.test.ts',
      'src/core/families/{deferral,retry}.test.ts',
      'src/schedule/planning/{definition,lost-history}.test.ts',
      'src/schedule/families/{family,row-plan}.test.ts',
    ],
  },
  jobs: {
    files: [
      'src/schedule/planning/plan.ts',
      'src/schedule/planning/backoff.ts',
      'src/schedule/trigger/run-tick.ts',
      'src/schedule/trigger/call-plan.ts',
      'src/schedule/trigger/call-source.ts',
      'src/schedule/trigger/skip-reason.ts',
      'src/schedule/claiming/run.ts',
      'src/core/jobs/owed.ts',
      'src/core/jobs/history.ts',
      'src/core/jobs/stored-fields.ts',
    ],
    tests: [
      'src/schedule/planning/plan.test.ts',
      'src/schedule/trigger/{call-plan,decision-table}.test.ts',
      'src/core/jobs/{history,owed,stored-fields}.test.ts',
      'src/schedule/**/{deadline,run,run-tick}.test.ts',
      'src/schedule/**/{backoff,non-retryable,zone-rules}.test.ts',
      'src/schedule/planning/owed.test.ts',
      'src/core/jobs/{failure,outcomes,reports}.test.ts',
      'src/schedule/**/{controls,index,repair,restart}.test.ts',
      'src/core/status/{problems,status}.test.ts',
      'test/guarantees/simulation/operator.test.ts',
      'src/schedule/**/{definition,trigger,warnings}.test.ts',
      'src/core/warnings/failure-series.test.ts',
    ],
  },
  families: {
    files: [
      'src/schedule/families/family.ts',
      'src/schedule/families/family-controls.ts',
      'src/schedule/families/lister.ts',
      'src/schedule/families/batches.ts',
      'src/schedule/families/family-reporter.ts',
      'src/schedule/families/rereader.ts',
      'src/schedule/families/row.ts',
      'src/schedule/families/listed-row.ts',
      'src/schedule/families/record-watch.ts',
      'src/schedule/families/row-cadence.ts',
      'src/schedule/families/row-switch.ts',
      'src/schedule/families/timer-queue.ts',
      'src/schedule/families/column-checker.ts',
      'src/schedule/families/row-edit.ts',
      'src/schedule/families/row-plan.ts',
      'src/schedule/families/row-parser.ts',
      'src/schedule/families/slots.ts',
      'src/schedule/families/slot-wait.ts',
      'src/schedule/families/dropped-work.ts',
      'src/schedule/planning/lost-history.ts',
      'src/schedule/loop/pacer.ts',
    ],
    tests: [
      'src/schedule/families/{decision-table,listed-row,record-watch,row-cadence,timer-queue}.test.ts',
      'src/schedule/families/{dropped-work-rules,lister-calls,rereader,row-edit,slot-wait}.test.ts',
      'src/schedule/**/{lost-history-rules,pacer-stalls}.test.ts',
      'src/schedule/families/{batches,dropped-work,family-lifecycle,family-stored-state}.test.ts',
      'src/schedule/families/{column-checker,row,row-parser,untrusted-text}.test.ts',
      'src/schedule/families/family-controls.test.ts',
      'src/core/families/deferral.test.ts',
      'src/schedule/**/{lister,lost-history,pacer,row-plan,slots}.test.ts',
      'src/schedule/families/{family,family-limit}.test.ts',
    ],
  },
  once: {
    files: ['src/core/once/store.ts', 'src/core/once/call.ts'],
    tests: [
      'src/core/once/*.test.ts',
      'src/core/monitors/{long-waits,notice-publisher,unfinished-result}.test.ts',
      'src/core/{contract/failures,warnings/failure-series}.test.ts',
    ],
  },
  lease: {
    files: ['src/core/lease/keep-alive.ts'],
    tests: [
      'src/core/lease/{keep-alive,lease}.test.ts',
      'src/core/lease/!(keep-alive|lease|renewal-many).test.ts',
      'src/core/{monitors,runtime,warnings}/!(pause-warnings|usage-error).test.ts',
      'src/core/{close,holdfast,owned/owned-lock}.test.ts',
      'src/core/acquire/{acquire,cancellation,start}.test.ts',
      'src/core/{elections/lead,locks/all,locks/lock}.test.ts',
      'src/schedule/claiming/run.test.ts',
      'test/engines/contract/memory.test.ts',
      'src/core/locks/{get-or-create,semaphore,try-run}.test.ts',
      'src/core/elections/election.test.ts',
      'src/core/{admin/adopt,admin/seize,handover/by-default,handover/handover,handover/rules,jobs/outcomes}.test.ts',
      'src/compat/web-locks/manager.test.ts',
    ],
  },
  queue: {
    files: ['src/engines/shared/queue/queue.ts'],
    tests: [
      'src/engines/{memory/engine,shared/queue/queue}.test.ts',
      'test/engines/contract/memory.test.ts',
      'test/engines/contract/kit.test.ts',
      'src/core/admin/inspection.test.ts',
      'test/engines/kit/kit.test.ts',
      'test/engines/model/memory.test.ts',
    ],
  },
  kit: {
    files: ['src/engines/kit/replayed-lock.ts'],
    tests: ['src/engines/kit/replayed-lock.test.ts', 'test/engines/contract/kit.test.ts'],
  },
}

/** The names of the tests in those files that are left out. */
export const SKIPPED_TESTS = new Set([
  // These expect the names of source files in a stack trace, which has those of the bundles.
  'records its call site while the caller is on the stack',
  'keeps the name, code, causes and stack frames of an error',
  // It needs Vitest's fake timers, which the runner does not provide.
  'notices within a second that the machine was suspended, however far its timers were',
  // It reloads a module, which the runner cannot do.
  'keeps the summary of a Buffer whose toJSON was replaced before the import',
  // It limits the CPU time, which the instrumentation increases.
  'stays fast with 10,000 waiters',
  // These are slow. The runner would leave most of them out too, but only after running them.
  'runs a daily job once a day if a canary is removed (0 3 * * *, at 26.5 h)',
  'runs a daily job once a day if a canary is removed (30 1 * * *, at 10 h)',
  'records a tick skipped by a time zone change, unless rolled back in time',
  'shares the read of the controls among concurrent claims',
  'runs a daily job once a day if a canary is removed (0 3 * * *, at 2.5 h)',
  'runs a daily job once a day if a canary is rolled back (0 3 * * *, at 2.5 h)',
  'is not taken over just because a long run kept its process from confirming it',
  'runs every tick once on a network that drops, delays and duplicates messages',
  'costs ten replicas at most 22 calls per tick',
  'starves no row in a lasting overload',
  'runs every tick of a fast job while 2,000 rows are registered',
  'paces retries while the engine fails fast',
  'make few calls while 100 of them wait for 100 locks',
])
