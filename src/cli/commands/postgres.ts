import { onceInSchema, postgresSchema } from '../../engines/postgres/index.ts'
import { parseArguments, readPositionals } from '../common/arguments/arguments.ts'
import { EXIT, usageError } from '../common/errors/exit.ts'
import { POSTGRES } from '../specs/setup.ts'
import type { CommandStreams } from '../terminal/streams.ts'

/** `holdfast postgres`: prints the SQL that creates the lock schema, or the table of `onceIn`. */
export async function postgres(args: readonly string[], io: CommandStreams): Promise<number> {
  const [subcommand] = readPositionals(POSTGRES, parseArguments(POSTGRES, args), 1)
  if (subcommand === 'schema') {
    io.stdout.write(postgresSchema())
  } else if (subcommand === 'once-in-schema') {
    io.stdout.write(`${onceInSchema()};\n`)
  } else {
    throw usageError(
      'missing or unknown subcommand. Usage: holdfast postgres <schema|once-in-schema>.',
    )
  }
  return EXIT.ok
}
