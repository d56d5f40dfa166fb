#!/usr/bin/env node
import { enableCompileCache } from './compile-cache.ts'

async function main(args: readonly string[]): Promise<void> {
  // Only modules loaded after this call are cached, hence the dynamic imports below.
  enableCompileCache(process.env)
  if (process.pid === 1 || process.env['HOLDFAST_INIT'] !== undefined) {
    const { execInit, restoreEnvironment } = await import('./run/init.ts')
    if (process.pid !== 1) restoreEnvironment(process.env)
    else if (args[0] === 'run' || args[0] === 'elect') execInit()
  }
  const { runCli, logWarnings, closeHungUpTerminal } = await import('./dispatcher.ts')
  process.on('exit', closeHungUpTerminal)
  logWarnings(args)
  // process.exit() could truncate output that is still buffered for a pipe.
  process.exitCode = await runCli(args, process)
}

void main(process.argv.slice(2))
