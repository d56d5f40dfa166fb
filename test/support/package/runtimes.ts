/** An early and the newest release of each supported Node line. */
export const NODE_VERSIONS = ['20.19.3', '20', '22.13.0', '22', '24.3.0', '24', '26.1.0', '26']

export const OTHER_RUNTIMES = ['bun', 'deno'] as const
