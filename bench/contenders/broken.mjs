/**
 * Grants every request, to test the overlap check.
 * It runs only with `--only broken`.
 */
async function openBroken({ processes }) {
  let fence = 0
  // Holds of several processes overlap only by chance, so those repeat their token.
  const grant = () => ({ fence: processes > 1 ? 1 : ++fence })
  return {
    lock: () => ({
      acquire: () => new Promise((resolve) => setTimeout(() => resolve(grant()), 1)),
      release: async () => {},
    }),
    close: async () => {},
  }
}

/** @type {import('./index.mjs').Contender[]} */
export const brokenContenders = [
  { name: 'broken', kind: 'broken', engine: 'redis', open: openBroken },
]
