import { fileURLToPath } from 'node:url'
import { Stryker } from '@stryker-mutator/core'

/**
 * Tests the mutants of some files or ranges against a group's tests. The working directory must be
 * the repository's root.
 * @param {string} group
 * @param {string[]} mutate
 * @param {number} workers
 */
export function runStryker(group, mutate, workers) {
  return new Stryker({
    mutate,
    mutator: { excludedMutations: ['StringLiteral'] },
    ignoreStatic: true,
    plugins: [fileURLToPath(new URL('test-runner.mjs', import.meta.url))],
    testRunner: 'in-process',
    coverageAnalysis: 'perTest',
    // Each run imports the test files again, and Node never unloads a module.
    maxTestRunnerReuse: 400,
    buildCommand: `node mutation/bundle.mjs ${group}`,
    // Stryker would read the file with TypeScript's JavaScript API, which version 7 lacks.
    tsconfigFile: 'none',
    disableTypeChecks: false,
    ignorePatterns: [
      '/.examples',
      '/.releases',
      '/bench',
      '/coverage',
      '/dist',
      '/docs',
      '/examples',
      '/mutation/reports',
    ],
    tempDirName: 'mutation/.sandbox',
    cleanTempDir: 'always',
    concurrency: workers,
    // Added to the tests' usual duration. It ends a mutant that blocks the event loop.
    timeoutMS: 30_000,
    dryRunTimeoutMinutes: 30,
    reporters: ['progress-append-only'],
  }).runMutationTest()
}
