import { parseArguments, readPositionals } from '../../common/arguments/arguments.ts'
import { EXIT, usageError } from '../../common/errors/exit.ts'
import { COMPLETION } from '../../specs/setup.ts'
import type { CommandStreams } from '../../terminal/streams.ts'
import { bash } from './bash.ts'
import { fish } from './fish.ts'
import { zsh } from './zsh.ts'

/** `holdfast completion`: prints the completion script for a shell. */
export async function completion(args: readonly string[], io: CommandStreams): Promise<number> {
  const [shell] = readPositionals(COMPLETION, parseArguments(COMPLETION, args), 1)
  io.stdout.write(scriptFor(shell))
  return EXIT.ok
}

function scriptFor(shell: string | undefined): string {
  switch (shell) {
    case 'bash':
      return bash()
    case 'zsh':
      return zsh()
    case 'fish':
      return fish()
    default:
      throw usageError('specify a shell: bash, zsh or fish.')
  }
}
