import { readdirSync, readFileSync } from 'node:fs'
import type { DefaultTheme } from 'vitepress'

const pages = new URL('../pages/', import.meta.url)
const read = (path: string): string => readFileSync(new URL(path, pages), 'utf8')

function page(path: string): DefaultTheme.SidebarItem {
  const title = /^# (.+)$/m.exec(read(path))?.[1] ?? path
  return { text: title.replaceAll('`', ''), link: `/${path}` }
}

/** Lists the pages of a folder in the order of the tables in docs/README.md. */
function folder(path: string): DefaultTheme.SidebarItem[] {
  const index = read('docs/README.md')
  const position = (file: string): number => index.indexOf(`(${file.replace('docs/', '')})`)
  return readdirSync(new URL(path, pages))
    .map((name) => `${path}/${name}`)
    .sort((a, b) => position(a) - position(b))
    .map(page)
}

/** docs/README.md starts with the guides that every user must read. */
const REQUIRED_GUIDES = 2
const guides = folder('docs/guides')

export const sidebar: DefaultTheme.SidebarItem[] = [
  { items: [{ text: 'Overview', link: '/' }, ...guides.slice(0, REQUIRED_GUIDES)] },
  { text: 'Guides', collapsed: false, items: guides.slice(REQUIRED_GUIDES) },
  {
    text: 'Guarantees and limits',
    collapsed: false,
    items: [page('docs/guarantees.md'), page('docs/limits.md')],
  },
  { text: 'Engines', collapsed: false, items: folder('docs/engines') },
  {
    text: 'Reference',
    collapsed: false,
    items: [...folder('docs/reference'), page('bench/README.md'), page('CHANGELOG.md')],
  },
  { text: 'API', collapsed: true, items: [page('api/holdfast.md'), ...folder('api/holdfast')] },
  {
    text: 'Internals',
    collapsed: true,
    items: [page('ARCHITECTURE.md'), page('CONTRIBUTING.md'), ...folder('docs/internals')],
  },
]
