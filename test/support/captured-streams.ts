import { Writable } from 'node:stream'
import type { CommandStreams } from '../../src/cli/terminal/streams.ts'

export interface CapturedStreams extends CommandStreams {
  /** Everything that has been written so far. */
  readonly read: () => { out: string; err: string }
}

/** Streams for a CLI command that runs in this process. */
export function captureStreams(env: NodeJS.ProcessEnv = {}): CapturedStreams {
  const written = { out: '', err: '' }
  const sink = (name: keyof typeof written): Writable =>
    new Writable({
      write(chunk, _encoding, done) {
        written[name] += chunk
        done()
      },
    })
  const stdout = sink('out') as NodeJS.WriteStream
  return { stdout, stderr: sink('err'), env, read: () => ({ ...written }) }
}
