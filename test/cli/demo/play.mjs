/** Runs the built demo, probing another port for a server: play.mjs <port> [options] */

// Like the CLI, hide Node's own warnings from users.
process.removeAllListeners('warning')
const folder = new URL('../../../dist/cli/commands/demo/', import.meta.url)
const { demo } = await import(new URL('index.js', folder).href)
const [port, ...args] = process.argv.slice(2)
try {
  process.exitCode = await demo(args, process, { localPort: Number(port) })
} catch (error) {
  console.error(error.message)
  process.exitCode = error.exitCode ?? 1
}
