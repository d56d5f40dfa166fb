import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { EXCUSES } from './excuses.ts'

it.each(Object.values(EXCUSES))('the manual has the rule for: $fact', ({ page, sentence }) => {
  const text = readFileSync(new URL(`../../../docs/${page}`, import.meta.url), 'utf8')
  expect(text.includes(sentence), `docs/${page} lacks: ${sentence}`).toBe(true)
})
