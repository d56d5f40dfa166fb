import type * as Library from 'holdfast'
import { onTestFinished } from 'vitest'
import { loadRelease } from '../../support/package/release.ts'

let loading: Promise<typeof Library> | undefined

/** The last release that locks on schema versions 1 to 4. A test needs the tag `releases` for it. */
export function olderLibrary(): Promise<typeof Library> {
  loading ??= loadRelease<typeof Library>('0.12.0', ['index.ts'])
  return loading
}

/** An instance of that release, which lasts until the test ends. */
export async function openOlder(url: string): Promise<Library.Holdfast> {
  const options = { ttlMs: 60_000, commandTimeoutMs: 60_000, requestTimeoutMs: 60_000 }
  const holdfast = await (await olderLibrary()).connect(url, options)
  onTestFinished(() => holdfast.close())
  return holdfast
}
