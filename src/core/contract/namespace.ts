/** Part of the storage format. Lock names must not contain it, so they cannot enter a namespace. */
export const NAMESPACE_MARKER = '~holdfast-ns:'

/** The start of every stored name in a namespace. No namespace's prefix begins with another's. */
export function namespacePrefix(namespace: string | undefined): string {
  return namespace === undefined ? '' : `${NAMESPACE_MARKER}${encodeURIComponent(namespace)}:`
}

/** Removes the names that belong to namespaces from a listing. */
export function withoutNamespaced(names: readonly string[]): string[] {
  // With an empty Redis prefix, the marker can follow another application's prefix.
  return names.filter((name) => !name.includes(NAMESPACE_MARKER))
}
