/** Entry point of the processes behind `holdfast demo --ui`. */
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createHoldfast } from '../../../../index.ts'
import { removeFolder } from '../backend/index.ts'
import { WORKLOADS } from './workloads.ts'

const [label = '', url = '', folder = ''] = process.argv.slice(2)

/** The parent kills its workers when it stops, so this runs only if the parent was killed. */
function cleanUp(): void {
  removeFolder(folder)
  process.exit()
}

process.on('disconnect', cleanUp)
if (!process.connected) cleanUp()

const holdfast = createHoldfast({ url, label })

async function repeat(task: () => Promise<unknown>): Promise<never> {
  for (;;) {
    // Lost leases and failed jobs are part of the demo.
    await task().catch(() => {})
    await sleep(randomInt(200, 1200))
  }
}

for (const task of WORKLOADS[label] ?? []) void repeat(() => task(holdfast))
