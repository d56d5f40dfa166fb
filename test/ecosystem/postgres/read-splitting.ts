import pg from 'pg'

/** Mimics Pgpool-II and similar proxies, which send apparent reads to a replica. Here they fail. */
export class ReadSplittingClient extends pg.Client {
  override query(...args: unknown[]): never {
    const [first] = args
    const text = typeof first === 'string' ? first : String((first as { text?: string }).text)
    const isRead = /^\s*SELECT\b/i.test(text) && !/\bFOR UPDATE$/i.test(text)
    if (isRead) throw new Error(`a replica was asked: ${text}`)
    return super.query(...(args as [string])) as never
  }
}
