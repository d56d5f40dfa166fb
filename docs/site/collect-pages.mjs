// Copies the repository's Markdown files and images into `pages`, with the same relative paths.
import { cpSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '../..')
const pages = join(import.meta.dirname, 'pages')

const sources = [
  ...readdirSync(root).filter((name) => name.endsWith('.md')),
  ...readdirSync(join(root, 'docs'))
    .filter((name) => name !== 'site' && name !== 'api')
    .map((name) => `docs/${name}`),
  'bench/README.md',
  'bench/results',
  'examples/README.md',
]

rmSync(pages, { recursive: true, force: true })
for (const source of sources) cpSync(join(root, source), join(pages, source), { recursive: true })
