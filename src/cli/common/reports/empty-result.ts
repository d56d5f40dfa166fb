import { formatLocation } from '../../../core/contract/location.ts'
import type { Holdfast } from '../../../index.ts'
import type { CommandStreams } from '../../terminal/streams.ts'
import { visible } from '../../terminal/text.ts'

/** An empty result often means that the command read another store than the application uses. */
export function lookedIn(holdfast: Holdfast): string {
  return `Looked in ${visible(formatLocation(holdfast.location))}. To look elsewhere, set HOLDFAST_URL or --url.`
}

/** Writes to stderr. Output for scripts gets the note only on a terminal, in case of `2>&1`. */
export function explainEmpty(
  holdfast: Holdfast,
  stderr: CommandStreams['stderr'],
  isForScripts: boolean,
): void {
  if (isForScripts && !(stderr as Partial<NodeJS.WriteStream>).isTTY) return
  stderr.write(`${lookedIn(holdfast)}\n`)
}
