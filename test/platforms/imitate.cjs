// A preload that imitates other systems. IMITATE is a JSON object with the options below.
const childProcess = require('node:child_process')
const fs = require('node:fs')
const os = require('node:os')

const { platform, bootId, clocks, ntfs } = JSON.parse(process.env.IMITATE ?? '{}')
const isWindows = process.platform === 'win32'

if (platform !== undefined) {
  Object.defineProperty(process, 'platform', { value: platform })
}

// A string is the boot ID of Linux and macOS. With null, it cannot be read.
if (bootId !== undefined) {
  const read = () => {
    if (bootId === null) throw Object.assign(new Error('not permitted'), { code: 'EPERM' })
    return `${bootId}\n`
  }
  const { readFileSync } = fs
  const { execFileSync } = childProcess
  fs.readFileSync = (path, ...rest) =>
    String(path).endsWith('/boot_id') ? read() : readFileSync(path, ...rest)
  childProcess.execFileSync = (file, ...rest) =>
    file.endsWith('/sysctl') ? read() : execFileSync(file, ...rest)
}

// The machine's clocks stand still, so that a slow test cannot change the outcome.
if (clocks !== undefined) {
  const { monotonicMs, uptimeMs = monotonicMs, wallMs } = clocks
  const pair = () => [Math.floor(monotonicMs / 1000), (monotonicMs % 1000) * 1e6]
  process.hrtime = Object.assign(pair, process.hrtime)
  os.uptime = () => uptimeMs / 1000
  if (wallMs !== undefined) Date.now = () => wallMs
}

if (ntfs) {
  // Watchers learn of a write when its descriptor is closed.
  const { openSync, writeSync, closeSync, rmSync } = fs
  const unflushed = new Map()
  fs.openSync = (path, ...rest) => {
    const fd = openSync(path, ...rest)
    if (/-bells[/\\]/.test(String(path))) unflushed.set(fd, [])
    return fd
  }
  fs.writeSync = (fd, ...rest) => unflushed.get(fd)?.push(rest) ?? writeSync(fd, ...rest)
  fs.closeSync = (fd) => {
    for (const write of unflushed.get(fd) ?? []) writeSync(fd, ...write)
    unflushed.delete(fd)
    closeSync(fd)
  }
  // A hard link cannot be removed while another process has the file open, which is assumed here.
  fs.rmSync = (path, ...rest) => {
    if (!isWindows && fs.statSync(path, { throwIfNoEntry: false })?.nlink > 1) {
      throw Object.assign(new Error('resource busy or locked'), { code: 'EBUSY' })
    }
    rmSync(path, ...rest)
  }
}

require('node:module').syncBuiltinESMExports()
