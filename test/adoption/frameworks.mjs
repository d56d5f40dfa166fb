/** Applications as their frameworks' generators create them. */
import { ask, begin, imported, install, packages, test } from './kit.mjs'

/** A service that uses holdfast/nestjs, and a test in the generator's style. */
const nest = {
  'app/src/locks.service.ts': `
import { Inject, Injectable } from '@nestjs/common'
import type { Holdfast } from 'holdfast'
import { HOLDFAST, Locked } from 'holdfast/nestjs'

@Injectable()
export class Locks {
  constructor(@Inject(HOLDFAST) private readonly holdfast: Holdfast) {}

  @Locked((name: string) => name)
  async isTaken(name: string): Promise<boolean> {
    return (await this.holdfast.mutex(name).tryAcquire()) === null
  }
}
`,
  'app/src/locks.service.spec.ts': `
import { Test } from '@nestjs/testing'
import { HoldfastModule } from 'holdfast/nestjs'
import { Locks } from './locks.service.js'

it('takes the lock of its decorator', async () => {
  process.env['HOLDFAST_URL'] = 'memory:'
  const app = await Test.createTestingModule({
    imports: [HoldfastModule.forRoot()],
    providers: [Locks],
  }).compile()
  expect(await app.get(Locks).isTaken('report')).toBe(true)
  await app.close()
})
`,
}

/** @type {import('./kit.mjs').Project[]} */
export const frameworks = [
  {
    name: 'NestJS',
    steps: [
      'npx --yes @nestjs/cli@latest new app --package-manager npm --skip-git --skip-skills --no-observe',
      `cd app && ${install} ${packages}`,
      'files',
      'cd app && npm run build',
      'cd app && npm test 2>&1',
    ],
    files: { 'app/src/locks.spec.ts': test, ...nest },
    says: /Tests +4 passed/,
  },
  {
    name: 'Next.js',
    steps: [
      'npx --yes create-next-app@latest app --yes --ts --app --no-tailwind --no-eslint --no-src-dir --use-npm --disable-git',
      `cd app && ${install} ${packages}`,
      'files',
      'cd app && npx next build 2>&1',
      `cd app && ${ask('npx next start --port $PORT', '/api/locks')}`,
    ],
    files: {
      // The generated layout, without the fonts that the build would download.
      'app/app/layout.tsx': `
export default function Layout({ children }: { children: React.ReactNode }) {
  return <html lang="en"><body>{children}</body></html>
}
`,
      'app/app/api/locks/route.ts': `import { connection } from 'next/server'\n${imported}
export async function GET() { await connection(); return new Response(await use()) }
`,
    },
    says: /locks true,true/,
    never: /Module not found|warning.+holdfast/i,
  },
  {
    name: 'SvelteKit',
    steps: [
      'npx --yes sv@latest create app --template minimal --types ts --no-add-ons --no-install',
      `cd app && ${install} && ${install} ${packages}`,
      'files',
      'cd app && npx vite build 2>&1',
      `cd app && ${ask('npx vite preview --port $PORT', '/locks')}`,
    ],
    files: {
      'app/src/routes/locks/+server.ts': `${imported}
export async function GET() { return new Response(await use()) }
`,
    },
    says: /locks true,true/,
  },
  {
    name: 'Astro',
    steps: [
      begin,
      `${install} ${packages} astro @astrojs/node`,
      'files',
      'npx astro build 2>&1',
      ask('HOST=127.0.0.1 node dist/server/entry.mjs', '/locks'),
    ],
    files: {
      'astro.config.mjs': `
import node from '@astrojs/node'
export default { output: 'server', adapter: node({ mode: 'standalone' }) }
`,
      'src/pages/locks.ts': `${imported}
export async function GET() { return new Response(await use()) }
`,
    },
    says: /locks true,true/,
  },
  {
    name: 'Nuxt',
    steps: [
      begin,
      `${install} ${packages} nuxt`,
      'files',
      'npx nuxt build 2>&1',
      ask('node .output/server/index.mjs', '/api/locks'),
    ],
    files: {
      'nuxt.config.ts': 'export default defineNuxtConfig({ compatibilityDate: "2026-01-01" })\n',
      'app.vue': '<template><p>Locks</p></template>\n',
      'server/api/locks.ts': `${imported}\nexport default defineEventHandler(() => use())\n`,
    },
    says: /locks true,true/,
  },
]
