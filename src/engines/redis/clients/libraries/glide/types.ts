// The subset of GLIDE's API that is used, declared here because the package is optional.

export interface Config {
  readonly addresses: readonly { readonly host: string; readonly port?: number }[]
  readonly credentials?: { readonly username?: string; readonly password?: string } | undefined
  readonly databaseId?: number | undefined
  readonly nodeDiscoveryMode?: number
  readonly advancedConfiguration?: object
}

export interface Glide {
  customCommand(args: readonly string[], options?: object): Promise<unknown>
  exec(batch: Batch, raiseOnError: boolean): Promise<unknown[] | null>
  subscribe(channels: Set<string>, timeoutMs: number): Promise<void>
  ssubscribe(channels: Set<string>, timeoutMs: number): Promise<void>
  unsubscribeLazy(channels: Set<string> | null): Promise<void>
  sunsubscribeLazy(channels: Set<string> | null): Promise<void>
  close(): void
}

export interface Batch {
  customCommand(args: readonly string[]): Batch
}

export interface Factory {
  createClient(config: Config): Promise<Glide>
}

export interface Library {
  readonly GlideClient: Factory
  readonly Batch: new (isAtomic: boolean) => Batch
}
