/** The part of `process` that commands use. Tests pass their own. */
export interface CommandStreams {
  readonly stdout: NodeJS.WriteStream
  readonly stderr: NodeJS.WritableStream
  readonly env: NodeJS.ProcessEnv
}
