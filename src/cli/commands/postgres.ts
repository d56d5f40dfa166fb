import { postgresSchema } from '../../engines/postgres/index.ts'
import { parseArguments, readPositionals } from '../common/arguments/arguments.ts'
import { EXIT, usageError } from '../common/errors/exit.ts'
import { POSTGRES } from '../specs/setup.ts'
import type { CommandStreams } from '../terminal/streams.ts'

/** `holdfast postgres schema`: prints the SQL that creates the schema. */
export async function postgres(args: readonly string[], io: CommandStreams): Promise<number> {
  const [subcommand] = readPositionals(POSTGRES, parseArguments(POSTGRES, args), 1)
  if (subcommand !== 'schema')
    throw usageError('missing or unknown subcommand. Usage: holdfast postgres schema.')
  io.stdout.write(postgresSchema())
  return EXIT.ok
}
