#!/usr/bin/env node
import { keepCompiled } from './compile-cache.ts'

async function main(args: readonly string[]): Promise<void> {
  // Must come before the rest is loaded.
  keepCompiled(process.env)
  if (process.pid === 1 || process.env['HOLDFAST_INIT'] !== undefined) {
    const { giveWayToInit, restoreEnvironment } = await import('./run/init.ts')
    if (process.pid !== 1) restoreEnvironment(process.env)
    else if (args[0] === 'run' || args[0] === 'elect') giveWayToInit()
  }
  const { runCli, tellWarnings } = await import('./dispatcher.ts')
  tellWarnings(args)
  // Set instead of calling process.exit, so that a pipe gets all that was written.
  process.exitCode = await runCli(args, process)
}

void main(process.argv.slice(2))
