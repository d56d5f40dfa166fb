/** Projects that bundle the package. */
import { begin, install, packages, programs } from './kit.mjs'

/** @type {import('./kit.mjs').Project[]} */
export const bundlers = [
  {
    name: 'Vite SSR',
    steps: [
      begin,
      `${install} ${packages} vite`,
      'files',
      'npx vite build --ssr src.mjs --outDir external 2>&1',
      'npx vite build --ssr src.mjs --outDir whole -c whole.config.mjs 2>&1',
      'node external/src.mjs && node whole/src.mjs',
    ],
    files: { ...programs, 'whole.config.mjs': 'export default { ssr: { noExternal: true } }\n' },
    says: /locks true,true[^]*locks true,true/,
    never: /\bwarn/i,
  },
  {
    name: 'webpack and rspack',
    steps: [
      begin,
      `${install} ${packages} webpack webpack-cli @rspack/core @rspack/cli`,
      'files',
      'npx webpack --mode production --target node --entry ./src.mjs 2>&1',
      'node dist/main.js',
      'rm -r dist && npx rspack build --mode production --entry ./src.mjs -c rspack.mjs 2>&1',
      'node dist/main.js',
    ],
    files: { ...programs, 'rspack.mjs': `export default { target: 'node' }\n` },
    says: /locks true,true/,
    never: /WARNING|ERROR/,
  },
  {
    name: 'esbuild',
    steps: [
      begin,
      `${install} ${packages} esbuild`,
      'files',
      'for f in esm cjs; do npx esbuild src.mjs --bundle --minify --platform=node --format=$f --outfile=out-$f.${f/esm/mjs} 2>&1; done',
      'node out-esm.mjs; node out-cjs.cjs',
    ],
    files: programs,
    says: /locks true,true[^]*locks true,true/,
    never: /WARNING|ERROR|warning/,
  },
  {
    name: 'rollup',
    steps: [
      begin,
      `${install} ${packages} rollup @rollup/plugin-node-resolve @rollup/plugin-terser`,
      'files',
      'for f in esm cjs; do npx rollup src.mjs -p node-resolve -p terser -f $f -o out.${f/esm/mjs} 2>&1; done',
      'node out.mjs; node out.cjs',
    ],
    files: programs,
    says: /locks true,true[^]*locks true,true/,
    never: /\(!\)|rror:/,
  },
  {
    name: 'ncc',
    steps: [
      begin,
      `${install} ${packages} @vercel/ncc`,
      'files',
      'npx ncc build src.mjs -o out 2>&1',
      'node out/index.mjs',
    ],
    files: programs,
    says: /locks true,true/,
    never: /warning|rror:/i,
  },
  {
    name: 'single executable',
    steps: [
      begin,
      `${install} ${packages} esbuild postject`,
      'files',
      'npx esbuild src.mjs --bundle --platform=node --format=cjs --outfile=whole.cjs 2>&1',
      'node --experimental-sea-config sea.json && cp $(node -p process.execPath) program',
      'npx postject program NODE_SEA_BLOB whole.blob --sentinel-fuse NODE_SEA_FUSE_fce680ab2cc467b6e072b8b5df1996b2 2>&1',
      './program',
    ],
    files: { ...programs, 'sea.json': '{ "main": "whole.cjs", "output": "whole.blob" }\n' },
    says: /locks true,true/,
  },
]
