import { closeSync, fstatSync, openSync } from 'node:fs'
import { isatty } from 'node:tty'

/** Whether this process has a controlling terminal. It has none after a hang-up. */
export function hasTerminal(): boolean {
  try {
    closeSync(openSync('/dev/tty', 'r'))
    return true
  } catch {
    return false
  }
}

/**
 * Call at exit. Node then restores the terminal's settings, and aborts if that fails because the
 * terminal has hung up. It skips closed descriptors.
 */
export function closeHungUpTerminal(): void {
  if (process.platform === 'win32') return
  for (const fd of [0, 1, 2]) {
    try {
      if (fstatSync(fd).isCharacterDevice() && !isatty(fd)) closeSync(fd)
    } catch {
      // The descriptor is already closed or revoked.
    }
  }
}
