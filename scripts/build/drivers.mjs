/**
 * The files through which the engines require their drivers, as `#pg`, `#mysql2` and `#mongodb`.
 * An alias keeps a driver out of a build for another platform, such as Cloudflare Workers. It leads
 * to a file, because bundlers do not apply `external: ['pg']` to the target of an alias.
 */

/**
 * Bundlers treat a `require` as optional only if it is directly inside `try`.
 * @type {(driver: string) => string}
 */
const optional = (driver) => `try {
  module.exports = ${driver}
} catch (error) {
  throw error
}
`

/**
 * Turbopack evaluates `require(name)`, and other bundlers leave it alone. Next.js then links the
 * package into its output instead of bundling it, which works for every version and layout.
 * @type {(name: string, otherwise: string) => string}
 */
const linkedByNext = (name, otherwise) =>
  `var name = '${name}'\n${optional(`process.env.TURBOPACK ? require(name) : ${otherwise}`)}`

export const DRIVER_FILES = {
  // An old `pg` requires `pg-native`, which fails the build even if `pg` is unused. The escaped
  // "i" resolves only through an `exports` map, which those versions lack.
  'drivers/pg.js': linkedByNext('pg', "require('pg/lib/%69ndex.js')"),
  'drivers/mysql2.js': optional("require('mysql2')"),
  // esbuild cannot bundle the native add-ons that `mongodb` uses if they are installed. Bun can.
  'drivers/mongodb.js': linkedByNext('mongodb', '{}'),
  'drivers/mongodb-bun.js': optional("require('mongodb')"),
}

/** For the `imports` of dist/package.json. */
export const DRIVER_IMPORTS = {
  '#pg': { node: './drivers/pg.js' },
  '#mysql2': { node: './drivers/mysql2.js' },
  '#mongodb': { bun: './drivers/mongodb-bun.js', node: './drivers/mongodb.js' },
}
