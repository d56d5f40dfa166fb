import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** Counts the targets that survive garbage collection. The test file needs the tag `isolated`. */
export async function countReachable(references: readonly WeakRef<object>[]): Promise<number> {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  let count = references.length
  // A compilation in the background can retain an object briefly.
  for (let round = 0; round < 50 && count > 0; round++) {
    // A WeakRef keeps its target until the end of the turn that has used it.
    await setImmediate()
    collect()
    count = references.filter((reference) => reference.deref() !== undefined).length
  }
  return count
}
