/** Installs the packages whose types `npm run check:ecosystem` needs. */
import { installPackage } from './packages.mjs'

const folders = [
  'test/ecosystem',
  'test/ecosystem/medusa',
  'test/ecosystem/mongodb',
  'test/ecosystem/prisma8',
  'test/ecosystem/transactional',
]
await Promise.all(folders.map((folder) => installPackage(folder)))
