/** What the recipes leave to the reader's application or platform. None of it changes a recipe. */

/** It is due an hour after the simulated time starts. */
const ROWS = "[{ id: 'acme', cron: '0 10 * * *', timezone: 'Asia/Tokyo' }]"

/** Names that a recipe may use without declaring them. */
export const GLOBALS = `
import { createHoldfast } from 'holdfast'

Object.assign(globalThis, {
  holdfast: createHoldfast('memory:'),
  fetch: async () => new Response(),
  tenants: {},
  db: { select: () => ({ from: async () => ${ROWS} }) },
  backUp() {},
  buildReport() {},
  sendReport() {},
  sendDigest() {},
  defineNitroPlugin: (plugin) => plugin({ hooks: { hook() {} } }),
})`

/** Modules that a recipe may import, by the end of their path. */
export const MODULES: Readonly<Record<string, string>> = {
  '/holdfast.js': 'export const { holdfast } = globalThis',
  '/tenants.service.js': `export class TenantsService {
    findAll = async () => ${ROWS}
    sendReport() {}
  }`,
  '/dist/server/entry.mjs': `import { createServer } from 'node:http'
    export const startServer = () => ({ server: { server: createServer() } })`,
  '$app/env': 'export const building = false',
}

const startNest = (module: string): string => `
import { NestFactory } from '@nestjs/core'
await NestFactory.createApplicationContext(${module}, { logger: ['error', 'warn'] })`

const startProviders = (providers: string): string => `
import { HoldfastModule } from 'holdfast/nestjs'
const imports = [HoldfastModule.forRoot({ url: 'memory:' })]
${startNest(`{ module: class {}, imports, providers: [${providers}] }`)}`

/**
 * A recipe that only declares something needs a caller. If a recipe matches a pattern, the code is
 * appended, with `$1` for the pattern's group. The module `recipe` is the recipe itself.
 */
export const CALLERS: readonly (readonly [pattern: RegExp, code: string])[] = [
  [/function scheduleReports\(/, 'scheduleReports(holdfast, db)'],
  // SvelteKit
  [/export function init\(/, 'init()'],
  // Vercel
  [
    /function GET\(/,
    `process.env.CRON_SECRET = 'secret'
    await GET(new Request('http://localhost', { headers: { authorization: 'Bearer secret' } }))`,
  ],
  // Cloudflare
  [
    /"crons": \[(".*?")/,
    `import worker from 'recipe'
    await worker.scheduled({ cron: $1 }, process.env)`,
  ],
  [/class AppModule\b/, startNest('AppModule')],
  [/class (\w+) implements OnApplicationBootstrap/, startProviders('$1, TenantsService')],
  [/class Reports \{/, startProviders('Reports')],
]
