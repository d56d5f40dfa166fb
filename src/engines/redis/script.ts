/** A Lua script from `lua/`, embedded at build time. */
export interface Script {
  readonly name: string
  readonly sha1: string
  /** Names of the KEYS, from the script's header. */
  readonly keys: readonly string[]
  /** Names of the ARGV, from the script's header. */
  readonly args: readonly string[]
  readonly source: string
}
