import type { ObtainableName, ServerBinary } from '../../../scripts/servers/obtain.mjs'

let declared: readonly string[] | undefined

/** Limits this process to the servers that were prepared for its test file. */
export function restrictServersTo(names: readonly string[]): void {
  declared = names
}

/** Finds a server. An undeclared one is refused, so a warm cache cannot hide a missing tag. */
export async function declaredServer(name: ObtainableName): Promise<ServerBinary> {
  if (declared !== undefined && !declared.includes(name)) {
    throw new Error(`This test starts ${name} without declaring it. Add the tag "${name}".`)
  }
  // Imported here because every test file loads this module, and most start no server.
  const { obtain } = await import('../../../scripts/servers/obtain.mjs')
  return await obtain(name)
}
