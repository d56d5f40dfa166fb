import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { findFiles } from '../../../scripts/build/find-files.mjs'
import { blocksOn } from '../../support/docs/blocks.mjs'
import { type Block, parseBlocks } from '../../support/docs/fences.mjs'
import { packageSources, root } from '../../support/package/packed.ts'

const CALL = /(?:\b(?:schedule|scheduleEach|runTick)|@Scheduled)(?:<.*?>)?\(/g
/** Finds a function that a block calls by another name. */
const IMPORT = /\b(?:schedule|scheduleEach|runTick|Scheduled)(?: as |: )[^}]*\} (?:from|= require)/

/** The number of places at which the code starts a job. */
export function countCalls(code: string): number {
  return code.replaceAll(/(^|\s)\/\/.*/g, '').match(CALL)?.length ?? 0
}

export function schedulesJob({ language, code }: Pick<Block, 'language' | 'code'>): boolean {
  return language !== 'text' && (countCalls(code) > 0 || IMPORT.test(code) || /--cron\b/.test(code))
}

/** Every block that schedules a job, on every page of the package. */
export function jobRecipes(): Block[] {
  return packageSources()
    .filter((file) => file.endsWith('.md'))
    .sort()
    .flatMap(blocksOn)
    .filter(schedulesJob)
}

/** The examples of doc comments leave out their imports. */
function withImports(code: string): string {
  return code.includes('@Scheduled')
    ? `import { Scheduled } from 'holdfast/nestjs'\n${code}`
    : `import { runTick, schedule, scheduleEach } from 'holdfast/schedule'\n${code}`
}

/** The examples in doc comments that schedule a job, which editors show as hints. */
export function jobHints(): Block[] {
  return findFiles(root, 'src/**/*.ts', ['**/*.test.ts'])
    .flatMap((file) =>
      parseBlocks(readFileSync(join(root, file), 'utf8').replaceAll(/^ +\* ?/gm, ''), file),
    )
    .filter(schedulesJob)
    .map((block) => ({ ...block, code: withImports(block.code) }))
}
