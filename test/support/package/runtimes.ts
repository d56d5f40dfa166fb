/** An early release of each supported Node line, and the running or newest one. */
export const NODE_VERSIONS = ['26.1.0', '26']

export const OTHER_RUNTIMES = ['bun', 'deno'] as const
