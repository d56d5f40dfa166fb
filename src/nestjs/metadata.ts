interface Metadata {
  getOwnMetadataKeys(target: object): unknown[]
  getMetadata(key: unknown, target: object): unknown
  getOwnMetadata(key: unknown, target: object, property?: string | symbol): unknown
  defineMetadata(key: unknown, value: unknown, target: object, property?: string | symbol): void
}

/** The functions that `reflect-metadata`, which NestJS loads, adds to `Reflect`. */
export const metadata: Metadata = Reflect as unknown as Metadata
