/** Bundles the browser code of the web UI into the constants of src/ui/server/assets.ts. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'

const folder = fileURLToPath(new URL('../../src/ui/browser/', import.meta.url))

export async function buildBrowserCode() {
  const { output } = await build({
    input: `${folder}main.tsx`,
    tsconfig: `${folder}tsconfig.json`,
    platform: 'browser',
    write: false,
    output: { format: 'iife', minify: true, comments: false },
  })
  const [{ code, moduleIds }] = output
  const define = {
    HOLDFAST_UI_SCRIPT: JSON.stringify(code),
    HOLDFAST_UI_STYLES: JSON.stringify(readFileSync(`${folder}styles.css`, 'utf8')),
  }
  // The published file of dagre includes graphlib.
  const graphlib = fileURLToPath(new URL('../../node_modules/@dagrejs/graphlib', import.meta.url))
  return { define, libraries: [graphlib, ...moduleIds.filter((id) => !id.startsWith(folder))] }
}
