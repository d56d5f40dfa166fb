/**
 * Grants every request and counts fencing tokens per process, to test the overlap check.
 * It runs only with `--only broken`.
 */
async function openBroken() {
  let fence = 0
  return {
    lock: () => ({
      acquire: () => new Promise((resolve) => setTimeout(() => resolve({ fence: ++fence }), 1)),
      release: async () => {},
    }),
    close: async () => {},
  }
}

/** @type {import('./index.mjs').Contender[]} */
export const brokenContenders = [
  { name: 'broken', kind: 'broken', engine: 'redis', open: openBroken },
]
