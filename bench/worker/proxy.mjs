// A TCP proxy to a local server, in its own process so that it can be pinned to a core.
import { startRelay } from '../../scripts/servers/relay.mjs'

const { target } = JSON.parse(process.argv[2])

process.on('disconnect', () => process.exit())
process.send((await startRelay(target)).port)
