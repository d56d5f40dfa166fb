/** Every way to install the package. */
import { begin, install, packages, printed, programs } from './kit.mjs'

const allowed = 'holdfast@git+file://%s#%s'
const allowBuild = `printf 'allowBuilds: { "${allowed}": true }' $CLONE $(git -C $CLONE rev-parse HEAD) > pnpm-workspace.yaml`

const fromGit = [
  { client: 'npm', add: 'echo allow-git=root > .npmrc; npm install' },
  // pnpm builds a git dependency only if it is allowed explicitly.
  { client: 'pnpm', add: `${allowBuild}; npx --yes pnpm@12 add` },
  // Yarn also checks the `engines` field of the build tools.
  { client: 'yarn', add: 'YARN_IGNORE_ENGINES=true npx --yes yarn@1 add' },
].map(({ client, add }) => ({
  name: `git with ${client}`,
  steps: [
    begin,
    `${add} git+file://$CLONE`,
    'files',
    'node memory.mjs',
    'node_modules/.bin/holdfast --version',
  ],
  files: {
    'memory.mjs': `import 'holdfast'\nimport { memory } from 'holdfast/memory'\nmemory()\n`,
  },
  says: /^\d+\.\d+\.\d+/m,
}))

/** @type {import('./kit.mjs').Project[]} */
export const managers = [
  ...fromGit,
  {
    name: 'yarn 4, Plug and Play',
    steps: [
      begin,
      'touch yarn.lock; npx --yes @yarnpkg/cli-dist@4 add holdfast@file:$TARBALL',
      'files',
      'npx --yes @yarnpkg/cli-dist@4 node src.mjs',
    ],
    files: programs,
    says: /locks true,true/,
  },
  {
    name: 'pnpm',
    steps: [begin, `npx --yes pnpm@12 add ${packages}`, 'files', 'node src.mjs'],
    files: programs,
    says: /locks true,true/,
  },
  {
    name: 'workspaces with two copies',
    steps: [
      'files',
      `${install}`,
      // Like a team that upgrades its workspaces one at a time.
      `${install} -w old ${packages} && ${install} -w new ${packages}`,
      'mkdir -p old/node_modules new/node_modules',
      'cp -r node_modules/holdfast old/node_modules; mv node_modules/holdfast new/node_modules',
      'node new/src.mjs && node both.mjs',
    ],
    files: {
      'package.json': '{ "private": true, "workspaces": ["old", "new"] }\n',
      'old/package.json': '{ "name": "old", "version": "1.0.0" }\n',
      'old/index.mjs': `export * from 'holdfast'\n`,
      'new/package.json': '{ "name": "new", "version": "1.0.0" }\n',
      'new/index.mjs': `export * from 'holdfast'\n`,
      'new/src.mjs': printed,
      'both.mjs': `
import * as one from './old/index.mjs'
import * as other from './new/index.mjs'
if (one.connect === other.connect) throw new Error('there is only one copy')
for (const url of ['memory:', 'sqlite:./both.db']) {
  const [a, b] = await Promise.all([one.connect(url), other.connect(url)])
  const lease = await a.mutex('m').acquire()
  console.log(url, (await b.mutex('m').tryAcquire()) === null ? 'excludes' : 'LETS TWO IN')
  await lease.release()
  await Promise.all([a.close(), b.close()])
}
`,
    },
    says: /memory: excludes\nsqlite:.+ excludes/,
  },
]
