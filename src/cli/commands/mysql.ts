import { mysqlSchema } from '../../engines/mysql/schema.ts'
import { parseArguments, readPositionals } from '../common/arguments/arguments.ts'
import { EXIT, usageError } from '../common/errors/exit.ts'
import { MYSQL } from '../specs/setup.ts'
import type { CommandStreams } from '../terminal/streams.ts'

/** `holdfast mysql schema`: prints the script that creates the tables and procedures. */
export async function mysql(args: readonly string[], io: CommandStreams): Promise<number> {
  const [subcommand] = readPositionals(MYSQL, parseArguments(MYSQL, args), 1)
  if (subcommand !== 'schema')
    throw usageError('missing or unknown subcommand. Usage: holdfast mysql schema.')
  io.stdout.write(`DELIMITER //\n\n${mysqlSchema().join(' //\n\n')} //\n\nDELIMITER ;\n`)
  return EXIT.ok
}
