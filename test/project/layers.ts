// The import rules of `src`, which layers.test.ts enforces. Paths are relative to `src`.

/** The folders of the core, from the bottom up. Each may import only those before it. */
const CORE = [
  'util',
  'contract',
  'timing',
  'backpressure',
  'options',
  'deadlock',
  'lease',
  'acquire',
  'handover',
  'admin',
  'jobs',
  'status',
  'owned',
  'locks',
  '*',
].map((folder) => `core/${folder}`)

const ENGINE = ['core', 'system', 'engines/shared', 'node:']
const COMPAT = ['core', 'system', 'engines', 'index.ts', 'compat/shared', 'node:']

/**
 * Each layer, and what it may import besides itself, including types. A layer is a file, a folder
 * with its subfolders, or `folder/*` for the files directly in a folder. `node:` allows Node's
 * built-in modules, and `npm:name` a package.
 */
export const LAYERS: Readonly<Record<string, readonly string[]>> = {
  ...Object.fromEntries(CORE.map((layer, index) => [layer, CORE.slice(0, index)])),
  system: ['core', 'node:'],
  'engines/shared': ['core', 'system', 'node:'],
  'engines/memory': ENGINE,
  'engines/mysql': ['engines/shared/index.ts', 'node:'],
  'engines/postgres': ENGINE,
  'engines/quorum': ENGINE,
  'engines/redis': ENGINE,
  'engines/sqlite': ENGINE,
  connect: ['core', 'system', 'engines', 'node:'],
  'deprecated.ts': ['core'],
  'index.ts': ['core', 'connect', 'deprecated.ts'],
  testing: ['core', 'system', 'node:'],
  opentelemetry: ['core', 'node:', 'npm:@opentelemetry/api'],
  schedule: ['core', 'npm:croner'],
  nestjs: ['core', 'index.ts', 'schedule', 'npm:@nestjs/common', 'npm:@nestjs/core'],
  'compat/shared': COMPAT,
  'compat/redis-semaphore': COMPAT,
  'compat/redlock': COMPAT,
  'compat/web-locks': COMPAT,
  'ui/protocol': [],
  'ui/browser': [
    'ui/protocol',
    'schedule/ticks.ts',
    'npm:preact',
    'npm:wouter-preact',
    'npm:@dagrejs/dagre',
    'npm:cronstrue',
  ],
  'ui/server': ['core', 'index.ts', 'ui/protocol', 'node:', 'npm:hono'],
  'ui/*': ['core', 'index.ts', 'ui/protocol', 'ui/server', 'node:', 'npm:@hono/node-server'],
  // The CLI locks through the public API, so it gets only helpers from the core and `system`.
  cli: [
    'index.ts',
    'connect/engines.ts',
    'engines',
    'ui/*',
    'ui/protocol/job-actions.ts',
    'ui/server/job-actions.ts',
    'core/util',
    'core/timing',
    'core/contract/location.ts',
    'core/status/problems.ts',
    'core/status/redact.ts',
    'system/env.ts',
    'system/folders.ts',
    'system/monotonic.ts',
    'system/proc.ts',
    'node:',
    'npm:ansi-escapes',
    'npm:fast-string-width',
    'npm:fast-wrap-ansi',
    'npm:picocolors',
  ],
}

/** Folders whose files, including those in subfolders, form no cycle even through types. */
export const WITHOUT_FILE_CYCLES: readonly string[] = [
  'compat/shared',
  'compat/web-locks',
  'connect',
  'core/acquire',
  'core/admin',
  'core/backpressure',
  'core/deadlock',
  'core/handover',
  'core/jobs',
  'core/lease',
  'core/options',
  'core/owned',
  'core/status',
  'core/timing',
  'core/util',
  'engines/memory',
  'engines/mysql',
  'engines/postgres',
  'engines/quorum',
  'engines/shared',
  'engines/sqlite',
  'nestjs',
  'opentelemetry',
  'schedule',
  'system',
  'testing',
  'ui/browser',
  'ui/protocol',
  'ui/server',
]
