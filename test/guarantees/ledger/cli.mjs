/** Loads the ledger's command through Vite, because Node 20 cannot run TypeScript. */
import { fileURLToPath } from 'node:url'
import { createViteServer } from 'vitest/node'

const vite = await createViteServer({
  configFile: false,
  appType: 'custom',
  logLevel: 'error',
  oxc: { target: 'node20' },
  optimizeDeps: { noDiscovery: true },
  server: { middlewareMode: true, ws: false, watch: null },
})
const { main } = await vite.ssrLoadModule(fileURLToPath(new URL('command.ts', import.meta.url)))
process.exitCode = await main(process.argv.slice(2))
await vite.close()
