/** Programs and tests without a framework. */
import { begin, install, packages, printed, programs, test } from './kit.mjs'

/** @type {import('./kit.mjs').Project[]} */
export const programsAndTests = [
  {
    name: 'TypeScript, module commonjs',
    steps: [
      begin,
      `${install} ${packages} typescript @types/node@26`,
      'npx tsc --init --module commonjs --target es2022 --skipLibCheck false --types node --verbatimModuleSyntax false',
      'files',
      'npx tsc',
      'node src.js',
    ],
    files: { 'src.ts': printed },
    says: /locks true,true/,
  },
  {
    name: 'ts-node and tsx',
    steps: [
      begin,
      // ts-node needs the compiler API that TypeScript 7 removed.
      `${install} ${packages} typescript@6 @types/node@26 ts-node tsx`,
      'npx tsc --init --module commonjs --verbatimModuleSyntax false',
      'files',
      'npx ts-node src.ts && npx tsx src.ts && npx tsx src.mjs',
    ],
    files: programs,
    says: /(locks true,true\s+){3}/,
  },
  {
    name: 'jest and ts-jest',
    steps: [
      begin,
      // ts-jest does not support TypeScript 7.
      `${install} ${packages} typescript@6 jest ts-jest @types/jest jest-environment-jsdom`,
      'npx ts-jest config:init',
      'files',
      'npx jest 2>&1',
    ],
    files: {
      'tsconfig.json': '{ "compilerOptions": { "types": ["jest"] } }\n',
      'locks.test.ts': test,
      'page.test.ts': `/** @jest-environment jsdom */\n${test}`,
    },
    says: /Tests: +4 passed/,
  },
  {
    name: 'vitest',
    steps: [begin, `${install} ${packages} vitest jsdom`, 'files', 'npx vitest run --globals 2>&1'],
    files: {
      'locks.test.ts': test,
      'page.test.ts': `// @vitest-environment jsdom\n${test}`,
    },
    says: /Tests +4 passed/,
  },
]
