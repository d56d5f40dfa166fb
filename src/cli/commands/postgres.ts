import { postgresSchema } from '../../engines/postgres/index.ts'
import { parse, wordsOf } from '../common/arguments.ts'
import { EXIT, usageError } from '../common/exit.ts'
import { POSTGRES } from '../specs/setup.ts'
import type { CommandStreams } from '../terminal/streams.ts'

/** Prints the statements that make the schema of the locks in PostgreSQL. */
export async function postgres(args: readonly string[], world: CommandStreams): Promise<number> {
  const [what] = wordsOf(POSTGRES, parse(POSTGRES, args), 1)
  if (what !== 'schema') throw usageError('say what to print: holdfast postgres schema.')
  world.stdout.write(postgresSchema())
  return EXIT.ok
}
