export type NamedPage = 'locks' | 'processes' | 'jobs'

/** The router decodes a path once before `nameFrom` does, so a percent sign is encoded twice. */
export function linkTo(page: NamedPage, name: string): string {
  return `#/${page}/${encodeURIComponent(name).replaceAll('%25', '%2525')}`
}

/** The list of a family's jobs, optionally of those in one state. */
export function linkToFamily(group: string, filter?: string): string {
  return `#/jobs?${new URLSearchParams({ group, ...(filter && { filter }) })}`
}

export function nameFrom(parameter: string): string {
  try {
    return decodeURIComponent(parameter)
  } catch {
    // A name that was typed into the address bar may contain a bare percent sign.
    return parameter
  }
}
