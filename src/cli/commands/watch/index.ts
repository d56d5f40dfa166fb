import { setTimeout as sleep } from 'node:timers/promises'
import {
  parseArguments,
  readDurationMs,
  readPositionals,
  stringOption,
} from '../../common/arguments.ts'
import { openHoldfast, resolveUrl } from '../../common/connection.ts'
import { toCliError } from '../../common/errors.ts'
import { CliError, EXIT, usageError } from '../../common/exit.ts'
import { inspectLocks, listLockNames } from '../../common/inspection.ts'
import { OutputMonitor } from '../../common/output-monitor.ts'
import { WATCH } from '../../specs/locks.ts'
import { Screen } from '../../terminal/screen.ts'
import type { CommandStreams } from '../../terminal/streams.ts'
import { isAnsiTerminal } from '../../terminal/style.ts'
import { LogView, ScreenView } from './views.ts'

const QUIT_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP']

/** `holdfast watch`: polls locks until a signal arrives, the user types q, or stdout closes. */
export async function watch(args: readonly string[], io: CommandStreams): Promise<number> {
  const parsed = parseArguments(WATCH, args)
  const [name] = readPositionals(WATCH, parsed, 1)
  const prefix = stringOption(parsed, 'prefix')
  if (name !== undefined && prefix !== undefined) {
    throw usageError('name one lock, or give a --prefix.')
  }
  const interval = stringOption(parsed, 'interval') ?? '500ms'
  const intervalMs = readDurationMs('--interval', interval, 50, 3_600_000)
  // This command's own --prefix filters names.
  const connection = { ...parsed.options, prefix: parsed.options['key-prefix'] }
  const url = resolveUrl({ ...parsed, options: connection }, io.env)
  const json = parsed.options['json'] === true
  const holdfast = await openHoldfast(url)
  const screen = json || !isAnsiTerminal(io) ? undefined : new Screen(io.stdout)
  const view = screen ? new ScreenView(screen, io) : new LogView(io, json)

  const controller = new AbortController()
  const quit = (): void => controller.abort()
  for (const signal of QUIT_SIGNALS) process.on(signal, quit)
  const output = new OutputMonitor(io.stdout)
  output.signal.addEventListener('abort', quit)
  screen?.onQuit(quit)

  try {
    while (!controller.signal.aborted) {
      try {
        const names = name === undefined ? await listLockNames(holdfast, prefix ?? '') : [name]
        const recovery = name === undefined ? await holdfast.recovery() : null
        view.update(name, await inspectLocks(holdfast, names), recovery)
      } catch (error) {
        const cliError = toCliError(error, url)
        if (!(cliError instanceof CliError)) throw cliError
        // Keep polling: the outage may be what the user wants to observe.
        view.showError(cliError.message)
      }
      await sleep(intervalMs, undefined, { signal: controller.signal }).catch(() => undefined)
    }
    return EXIT.ok
  } finally {
    output.close()
    for (const signal of QUIT_SIGNALS) process.off(signal, quit)
    screen?.close()
    await holdfast.close()
  }
}
