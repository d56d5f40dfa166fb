import { isTypo } from '../../../core/options/suggestions.ts'

/** A shorter word is the start of too many names. */
const MIN_ABBREVIATION = 3

/** A command or an option. */
interface Candidate {
  readonly name: string
  readonly synonyms?: readonly string[]
}

/**
 * Asks which candidates an unknown word means: as a synonym, a typo or an abbreviation, in that
 * order. The sentence starts with a space, and is empty if nothing matches. `lead` precedes a name.
 */
export function didYouMean(word: string, candidates: readonly Candidate[], lead: string): string {
  const matches = [
    candidates.filter(({ synonyms }) => synonyms?.includes(word)),
    candidates.filter(({ name }) => isTypo(name, word)),
    candidates.filter(({ name }) => word.length >= MIN_ABBREVIATION && name.startsWith(word)),
  ].find(({ length }) => length > 0)
  return matches ? ` Did you mean ${matches.map(({ name }) => lead + name).join(' or ')}?` : ''
}
