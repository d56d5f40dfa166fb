import type { Command } from '../../../core/status/command.ts'
import type { Holdfast } from '../../../index.ts'
import type { Arguments } from '../../common/arguments/arguments.ts'
import { Sections } from '../../common/reports/problem-format.ts'
import type { CommandStreams } from '../../terminal/streams.ts'
import { jsonLine, visible } from '../../terminal/text.ts'

/** Resolves to the exit code. */
export type Control = (holdfast: Holdfast) => Promise<number>

/** Prints the replies of `holdfast jobs`, as text or as JSON. */
export class Replies {
  readonly io: CommandStreams
  readonly isJson: boolean
  readonly #sections: Sections

  constructor(io: CommandStreams, args: Arguments) {
    this.io = io
    this.isJson = args.options['json'] === true
    this.#sections = new Sections(io, args)
  }

  result(fields: object, message: string): void {
    this.io.stdout.write(`${this.isJson ? jsonLine(fields) : visible(message)}\n`)
  }

  warn(message: string | undefined): void {
    if (message === undefined) return
    const line = this.isJson
      ? jsonLine({ type: 'warning', command: 'jobs', message })
      : `holdfast jobs: warning: ${visible(message)}`
    this.io.stderr.write(`${line}\n`)
  }

  /** A command for the same store, to end a message. A shell ignores its note as a comment. */
  suggest(command: Command, { location }: Holdfast): string {
    const { urlNote } = this.#sections
    return `${this.#sections.command(command, location)}${urlNote ? ` # ${urlNote}` : ''}`
  }
}
