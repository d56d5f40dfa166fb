import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { globSync } from 'tinyglobby'
import { packageSources, root } from '../../support/package/packed.ts'

export interface Block {
  /** The page and line, for the name of a test. */
  readonly place: string
  readonly language: string
  readonly code: string
}

const CALL = /(?:\b(?:schedule|scheduleEach|runTick)|@Scheduled)(?:<.*?>)?\(/g
/** Finds a function that a block calls by another name. */
const IMPORT = /\b(?:schedule|scheduleEach|runTick|Scheduled)(?: as |: )[^}]*\} (?:from|= require)/

/** The fenced blocks of a page, including those in lists and quotations. */
export function blocksOf(page: string, text: string): Block[] {
  const fenced = /^([ >]*)(`{3,}|~{3,})(\w*).*\n([^]*?)^\1\2$/gm
  return [...text.matchAll(fenced)].map(({ 1: indent, 3: language = '', 4: code = '', index }) => ({
    place: `${page}:${text.slice(0, index).split('\n').length}`,
    language,
    code: code.replaceAll(new RegExp(`^${indent}`, 'gm'), ''),
  }))
}

/** The number of places at which the code starts a job. */
export function countCalls(code: string): number {
  return code.replaceAll(/(^|\s)\/\/.*/g, '').match(CALL)?.length ?? 0
}

export function schedulesJob({ language, code }: Block): boolean {
  return language !== 'text' && (countCalls(code) > 0 || IMPORT.test(code) || /--cron\b/.test(code))
}

/** Every block that schedules a job, on every page of the package. */
export function jobRecipes(): Block[] {
  return packageSources()
    .filter((file) => file.endsWith('.md'))
    .sort()
    .flatMap((page) => blocksOf(page, readFileSync(join(root, page), 'utf8')))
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
  return globSync('src/**/*.ts', { cwd: root, ignore: ['**/*.test.ts'] })
    .sort()
    .flatMap((file) =>
      blocksOf(file, readFileSync(join(root, file), 'utf8').replaceAll(/^ +\* ?/gm, '')),
    )
    .filter(schedulesJob)
    .map((block) => ({ ...block, code: withImports(block.code) }))
}
