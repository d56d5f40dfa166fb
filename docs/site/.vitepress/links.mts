import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { MarkdownRenderer } from 'vitepress'

const root = fileURLToPath(new URL('../../../', import.meta.url))
const pages = fileURLToPath(new URL('../pages/', import.meta.url))

/** Adapts links written for the repository. Source files are not on the site, so are not linked. */
export function repositoryLinks(markdown: MarkdownRenderer): void {
  markdown.core.ruler.push('repository-links', ({ tokens, env }) => {
    const inline = tokens.flatMap((token) => token.children ?? [])
    for (const [index, token] of inline.entries()) {
      const href = token.attrGet('href')
      if (!href || /^(\w+:|#)/.test(href)) continue
      const target = join(dirname(env.relativePath), href.replace(/#.*/, ''))
      if (target === 'README.md') token.attrSet('href', href.replace('README.md', 'index.md'))
      const isPage = target.endsWith('.md') && existsSync(join(pages, target))
      if (isPage || !existsSync(join(root, target))) continue
      const close = inline.slice(index).find(({ type }) => type === 'link_close')
      token.type = 'text'
      if (close) close.type = 'text'
    }
  })
}

/** The READMEs name pages outside the npm package by path, because links would break there. */
export function pathLinks(markdown: MarkdownRenderer): void {
  markdown.core.ruler.push('path-links', ({ tokens, env, Token }) => {
    if (dirname(env.relativePath) !== '.') return
    for (const block of tokens) {
      block.children &&= block.children.flatMap((token, index, all) => {
        const isPath = token.type === 'code_inline' && all[index - 1]?.type !== 'link_open'
        const isPage = token.content.endsWith('.md') && existsSync(join(pages, token.content))
        if (!isPath || !isPage || token.content === 'README.md') return token
        const open = new Token('link_open', 'a', 1)
        open.attrSet('href', token.content)
        return [open, token, new Token('link_close', 'a', -1)]
      })
    }
  })
}

/** Throws if a built page has a broken link. VitePress skips anchors, assets and the sidebar. */
export function checkLinks(outDir: string): void {
  const html = new Map(
    readdirSync(outDir, { recursive: true, encoding: 'utf8' })
      .filter((file) => file.endsWith('.html'))
      .map((file) => [`/${file}`, readFileSync(join(outDir, file), 'utf8')]),
  )
  const broken: string[] = []
  for (const [page, text] of html) {
    for (const [, href = ''] of text.matchAll(/<a [^>]*href="(?!\w+:)([^"]+)"/g)) {
      const { pathname, hash } = new URL(href, `file://${page}`)
      const target = html.get(pathname.replace(/\/$/, '/index.html'))
      const anchor = hash && ` id="${decodeURIComponent(hash.slice(1))}"`
      if (!target?.includes(anchor)) broken.push(`${page}: ${href}`)
    }
  }
  if (broken.length > 0) throw new Error(`Broken links:\n${broken.join('\n')}`)
}
