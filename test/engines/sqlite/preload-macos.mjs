/*
 * Records which files JavaScript opens, and emulates macOS, where watching a file opens it and
 * closing the watcher closes it (libuv uses kqueue).
 */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

const opened = new Set()
globalThis.openedFiles = opened

const { openSync, watch, copyFileSync, truncateSync, readFileSync } = fs
fs.openSync = (path, ...rest) => {
  opened.add(String(path))
  return openSync(path, ...rest)
}
for (const [name, real] of Object.entries({ copyFileSync, truncateSync, readFileSync })) {
  fs[name] = (path, ...rest) => {
    opened.add(String(path))
    return real(path, ...rest)
  }
}
fs.watch = (path, ...rest) => {
  const descriptor = fs.openSync(path, 'r')
  const watcher = watch(path, ...rest)
  const close = watcher.close.bind(watcher)
  let isOpen = true
  watcher.close = () => {
    if (isOpen) fs.closeSync(descriptor)
    isOpen = false
    close()
  }
  return watcher
}
syncBuiltinESMExports()
