import { Hono } from 'hono'

// The build replaces these with strings, so that a bundled application needs no files at run time.
declare const HOLDFAST_UI_SCRIPT: string
declare const HOLDFAST_UI_STYLES: string

const ICON =
  '<svg xmlns="http://www.w3.org/2000/svg" viewBox="-4 -4 32 32">' +
  '<rect x="-4" y="-4" width="32" height="32" rx="8" fill="#3b5bdb"/>' +
  '<path d="M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4" fill="none" stroke="#fff" stroke-width="2.5"/>' +
  '</svg>'

/** The document and the files that it loads. */
export function assets(): Hono {
  const type = (name: string) => ({ 'content-type': `${name}; charset=utf-8` })
  return new Hono()
    .get('/', (c) => c.html(document(c.req.query() as Record<string, string>)))
    .get('/script', (c) => c.body(HOLDFAST_UI_SCRIPT, 200, type('text/javascript')))
    .get('/styles', (c) => c.body(HOLDFAST_UI_STYLES, 200, type('text/css')))
    .get('/icon', (c) => c.body(ICON, 200, type('image/svg+xml')))
}

function document(query: Record<string, string>): string {
  // Passes on the token. URLSearchParams encodes every other character that is special in HTML.
  const link = (resource: string): string =>
    `?${new URLSearchParams({ ...query, resource }).toString().replaceAll('&', '&amp;')}`
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Holdfast</title>
<link rel="icon" href="${link('icon')}">
<link rel="stylesheet" href="${link('styles')}">
<script defer src="${link('script')}"></script>
</head>
<body><noscript>This page needs JavaScript. In a terminal, use holdfast status.</noscript></body>
</html>`
}
