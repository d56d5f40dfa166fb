import { mysqlSchema, onceInSchema } from '../../engines/mysql/index.ts'
import { parseArguments, readPositionals } from '../common/arguments/arguments.ts'
import { EXIT, usageError } from '../common/errors/exit.ts'
import { MYSQL } from '../specs/setup.ts'
import type { CommandStreams } from '../terminal/streams.ts'

/** `holdfast mysql`: prints the SQL that creates the lock schema, or the table of `onceIn`. */
export async function mysql(args: readonly string[], io: CommandStreams): Promise<number> {
  const [subcommand] = readPositionals(MYSQL, parseArguments(MYSQL, args), 1)
  if (subcommand === 'schema') {
    io.stdout.write(`DELIMITER //\n\n${mysqlSchema().join(' //\n\n')} //\n\nDELIMITER ;\n`)
  } else if (subcommand === 'once-in-schema') {
    io.stdout.write(`${onceInSchema()};\n`)
  } else {
    throw usageError(
      'missing or unknown subcommand. Usage: holdfast mysql <schema|once-in-schema>.',
    )
  }
  return EXIT.ok
}
