import { appendFileSync } from 'node:fs'
import {
  DefaultReporter,
  type SerializedError,
  type TestCase,
  type TestModule,
  type TestRunEndReason,
  type TestState,
} from 'vitest/node'

/** Vitest's report with one line per file, followed by the tests that did not run and why. */
export class Reporter extends DefaultReporter {
  protected override printTestCase(): void {}

  protected override printTestSuite(): void {}

  override onTestRunEnd(
    modules: readonly TestModule[],
    errors: readonly SerializedError[],
    reason: TestRunEndReason,
  ): void {
    super.onTestRunEnd(modules, errors, reason)
    const tests = (state: TestState): TestCase[] =>
      modules.flatMap((module) => [...module.children.allTests(state)])
    for (const line of notRun(tests('skipped'))) this.log(line)
    // Vitest does not say what a worker was running when it crashed.
    for (const module of modules) {
      const [test] = module.children.allTests('pending')
      if (test) this.log(`UNFINISHED: ${module.relativeModuleId} > ${test.fullName}`)
    }

    // .ci/run adds up the counts of both tiers.
    const file = process.env['HOLDFAST_TEST_COUNTS']
    const counts = [tests('passed'), tests('failed'), tests('skipped')].map(({ length }) => length)
    if (file) appendFileSync(file, `${counts.join(' ')}\n`)

    // It also prints the slowest files of all its steps.
    const durations = process.env['HOLDFAST_TEST_DURATIONS']
    if (durations) appendFileSync(durations, modules.map(formatDuration).join(''))
  }
}

function formatDuration(module: TestModule): string {
  const seconds = Math.round(module.diagnostic().duration / 1000)
  return `${String(seconds).padStart(5)} s  ${module.relativeModuleId}\n`
}

function notRun(skipped: readonly TestCase[]): string[] {
  const byReason = new Map<string, Map<string, number>>()
  for (const test of skipped) {
    for (const reason of reasonsFor(test)) {
      const files = byReason.get(reason) ?? new Map<string, number>()
      const file = test.module.relativeModuleId
      byReason.set(reason, files.set(file, (files.get(file) ?? 0) + 1))
    }
  }
  return [...byReason].flatMap(([reason, files]) => [
    `NOT RUN: ${reason}`,
    ...[...files].map(([file, count]) => `  ${file} (${count})`).sort(),
    '',
  ])
}

function reasonsFor(test: TestCase): string[] {
  const result = test.result()
  if (result.state === 'skipped' && result.note) return [result.note]
  return test.project.config.tags
    .filter(({ name, skip }) => skip && test.tags.includes(name))
    .map(({ name, description }) => `tests tagged "${name}": ${description}`)
}
