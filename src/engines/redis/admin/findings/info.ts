/** The fields of an INFO, CLUSTER INFO or CONFIG GET reply. */
export type Info = ReadonlyMap<string, string>

export function parseInfo(text: string): Info {
  const fields = text.split(/\r?\n/).flatMap((line): [string, string][] => {
    const colon = line.indexOf(':')
    return colon <= 0 || line.startsWith('#') ? [] : [[line.slice(0, colon), line.slice(colon + 1)]]
  })
  return new Map(fields)
}

/** Returns 0 if the field is missing. */
export function numberField(info: Info, field: string): number {
  return Number(info.get(field) ?? 0)
}
