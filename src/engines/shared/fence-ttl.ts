/** How long an unused lock keeps its own fencing token before a shared floor replaces it. */
export const DEFAULT_FENCE_TTL_MS = 300_000
