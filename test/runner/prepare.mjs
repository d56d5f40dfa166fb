/** Downloads what any test requires. The test run reports what is still unavailable. */
import { fileURLToPath } from 'node:url'
import { createViteServer } from 'vitest/node'

const vite = await createViteServer({
  configFile: false,
  oxc: { target: 'node20' },
  optimizeDeps: { noDiscovery: true },
  server: { middlewareMode: true, ws: false, watch: null },
})
const { REQUIREMENTS } = await vite.ssrLoadModule(
  fileURLToPath(new URL('requirements.ts', import.meta.url)),
)
await vite.close()
await Promise.allSettled(Object.values(REQUIREMENTS).map(async ({ prepare }) => await prepare()))
