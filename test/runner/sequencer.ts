import { BaseSequencer, type TestSpecification } from 'vitest/node'

/** Vitest estimates the duration of a file from its size, which is far too low for these. */
const LONG =
  /\/(topologies\/sentinel|clients-failover|contract\/(redis|sqlite|postgres-pooler)|model\/redis|redis\/renewal|day\/day)\.test\.ts$/

/** Starts long files first, so that a stage does not end with one of them running alone. */
export class Sequencer extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number => (LONG.test(moduleId) ? 0 : 1)
    return (await super.sort(files)).sort((a, b) => rank(a) - rank(b))
  }
}
