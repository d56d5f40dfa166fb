/** The fields of an INFO, CLUSTER INFO or CONFIG GET reply. */
export type Info = ReadonlyMap<string, string>

export function parseInfo(text: string): Info {
  const fields = new Map<string, string>()
  for (const line of text.split('\n')) {
    const colon = line.indexOf(':')
    if (colon > 0 && line[0] !== '#')
      fields.set(line.slice(0, colon), line.slice(colon + 1).trimEnd())
  }
  return fields
}

/** Returns 0 if the field is missing or not a number. */
export function numberField(info: Info, field: string): number {
  const value = Number(info.get(field))
  return Number.isFinite(value) ? value : 0
}
