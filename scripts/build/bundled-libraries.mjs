/** The libraries that the build copies into dist, so that the package needs no dependencies. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/**
 * The licence of each package that contributed one of the files. Throws if a package has none.
 * @param {readonly string[]} files
 */
export function licenceNotices(files) {
  const packageFolder = /^.*node_modules[\\/](@[^\\/]+[\\/])?[^\\/]+/
  const folders = new Set(files.flatMap((file) => packageFolder.exec(file)?.[0] ?? []))
  const notices = [...folders].map((folder) => {
    const read = (/** @type {string} */ file) => readFileSync(join(folder, file), 'utf8').trim()
    const { name, version, license } = JSON.parse(read('package.json'))
    const file = readdirSync(folder).find((entry) => /^licen[cs]e/i.test(entry))
    // The Unlicense is a public-domain dedication, which requires no notice.
    if (license === 'Unlicense') return `## ${name} ${version} (${license})\n\nPublic domain.\n`
    if (file === undefined) throw new Error(`${name} is bundled, but has no licence file`)
    return `## ${name} ${version} (${license})\n\n${read(file)}\n`
  })
  return ['# Libraries bundled into Holdfast\n', ...notices.sort()].join('\n')
}
