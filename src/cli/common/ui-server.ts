import { once } from 'node:events'
import { IS_TOOL } from '../../engines/shared/tool.ts'
import { createHoldfast, type Holdfast } from '../../index.ts'
import { type ServeUiOptions, serveUi } from '../../ui/index.ts'
import { jsonLine } from '../terminal/text.ts'
import { markUrlError } from './connection.ts'
import { toCliError } from './errors/errors.ts'
import { CliError, EXIT } from './errors/exit.ts'

interface Session {
  readonly url: string
  readonly json: boolean
  readonly stdout: NodeJS.WritableStream
  readonly signal: AbortSignal
}

/** Serves the web UI, prints its link, and resolves after `signal` has aborted. */
export async function runUiServer(
  { url, json, stdout, signal }: Session,
  options: ServeUiOptions,
): Promise<void> {
  let holdfast: Holdfast | undefined
  try {
    const allowed = [
      ...(options.allowForceRelease ? ['force release'] : []),
      ...(options.allowJobControl ? ['job control'] : []),
    ]
    const settings = { url, readOnly: allowed.length === 0, [IS_TOOL]: true }
    // Connects lazily, so that the page also opens during an outage.
    holdfast = createHoldfast(settings)
    const server = await serveUi(holdfast, options)
    const mode = allowed.length > 0 ? `${allowed.join(' and ')} enabled` : 'read-only'
    stdout.write(
      json
        ? `${jsonLine({ type: 'listening', url: server.url })}\n`
        : `Holdfast UI (${mode}):\n\n  ${server.url}\n\nPress Ctrl-C to stop.\n`,
    )
    if (!signal.aborted) await once(signal, 'abort')
  } catch (error) {
    const { syscall, code } = error as NodeJS.ErrnoException
    if (syscall !== 'listen') throw toCliError(holdfast ? error : markUrlError(error), url)
    throw new CliError(
      EXIT.unavailable,
      `cannot listen on port ${options.port} (${code}). Choose another with --port.`,
    )
  } finally {
    await holdfast?.close()
  }
}
