/** What a command may use of the process it runs in. */
export interface CommandStreams {
  readonly stdout: NodeJS.WriteStream
  readonly stderr: NodeJS.WritableStream
  readonly env: NodeJS.ProcessEnv
}
