/** An error reply. `toFailure` recognizes it by this class name. */
class ReplyError extends Error {
  override readonly name = 'ReplyError'
}

/** Maps GLIDE's error names back to Redis error codes. */
const CODES: ReadonlyMap<string, string> = new Map([
  ['ResponseError', 'ERR'],
  ['NoScriptError', 'NOSCRIPT'],
  ['BusyLoadingError', 'LOADING'],
  ['ExecAbortError', 'EXECABORT'],
  ['PermissionDenied', 'NOPERM'],
  ['ReadOnly', 'READONLY'],
  ['MasterDown', 'MASTERDOWN'],
  ['ClusterDown', 'CLUSTERDOWN'],
  ['TryAgain', 'TRYAGAIN'],
  ['CrossSlot', 'CROSSSLOT'],
  ['Moved', 'MOVED'],
  ['Ask', 'ASK'],
])

/** GLIDE formats error replies in two ways, depending on whether it renames the code. */
const RENAMED_CODE = /^An error was signalled by the server: - ([A-Za-z]+): ?([^]*)$/
const ORIGINAL_CODE = /^([A-Z]{2,}): ?([^]*)$/

/** Restores the server's original error text; `undefined` if this is not an error reply. */
function serverText(message: string): string | undefined {
  const [, code, text] = RENAMED_CODE.exec(message) ?? ORIGINAL_CODE.exec(message) ?? []
  if (code === undefined) return undefined
  return `${CODES.get(code) ?? code.toUpperCase()} ${text}`
}

export function toReplyError(error: unknown): ReplyError | undefined {
  if (!(error instanceof Error)) return undefined
  if (error.name !== 'RequestError' && error.name !== 'ExecAbortError') return undefined
  const text = serverText(error.message)
  return text === undefined ? undefined : new ReplyError(text)
}

export function isNoPrimaryError(error: unknown): boolean {
  return error instanceof Error && error.message.includes('No primary node found')
}

/** Extracts the server's error reply, if any, from GLIDE's longer connection error. */
export function toConnectError(error: unknown): unknown {
  if (!(error instanceof Error)) return error
  if (isNoPrimaryError(error)) {
    return new ReplyError('READONLY no primary was found at this address')
  }
  const inner = /`[^`]*`: ([^]*?)\)?\s*$/.exec(error.message)?.[1]
  const text = inner === undefined ? undefined : serverText(inner)
  return text === undefined ? error : new ReplyError(text)
}

/** GLIDE does not expose a password set by `updateConnectionPassword()`, so it cannot be copied. */
export function withPasswordHint(error: unknown): unknown {
  if (!(error instanceof ReplyError && error.message.startsWith('WRONGPASS'))) return error
  const hint = "if you called GLIDE's updateConnectionPassword(), pass redis() the option"
  return new ReplyError(`${error.message} (${hint} password as well)`)
}
