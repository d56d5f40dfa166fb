/** The entry points in package.json. `path` is relative to src/ and dist/, without an extension. */
export const entryPoints: readonly { readonly specifier: string; readonly path: string }[]
