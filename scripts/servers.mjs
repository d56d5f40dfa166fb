#!/usr/bin/env node
/**
 * Obtains the servers for tests and benchmarks.
 *
 *   node scripts/servers.mjs                  obtain everything, one line each
 *   node scripts/servers.mjs path redis-7.0   print the path of one launcher
 *   node scripts/servers.mjs any              print the path of the default Redis
 */
import { firstLine, obtain, obtainableNames } from './servers/obtain.mjs'

/** @param {string[]} args */
async function main(args) {
  const [command, name] = args
  if (command === 'path' && name) {
    const { bin } = await obtain(
      /** @type {import('./servers/obtain.mjs').ObtainableName} */ (name),
    )
    console.log(bin)
  } else if (command === 'any') {
    console.log((await obtain('redis')).bin)
  } else if (command === undefined) {
    const results = await Promise.allSettled(obtainableNames.map((one) => obtain(one)))
    results.forEach((result, i) => {
      const title = String(obtainableNames[i]).padEnd(14)
      if (result.status === 'fulfilled') {
        console.log(`${title} ${result.value.version.padEnd(8)} ${result.value.bin}`)
      } else {
        process.exitCode = 1
        console.error(`${title} missing: ${firstLine(result.reason)}`)
      }
    })
  } else {
    console.error('usage: node scripts/servers.mjs [path <name> | any]')
    process.exitCode = 2
  }
}

await main(process.argv.slice(2)).catch((error) => {
  console.error(firstLine(error))
  process.exitCode = 1
})
