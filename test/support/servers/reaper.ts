export { reaper } from '../../../scripts/servers/reaper.mjs'
