// @module-tag ecosystem
// @module-tag older-drivers
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, it } from 'vitest'
import { typeErrors } from '../../support/package/consumer.ts'
import { ecosystemFolder, ecosystemModules } from '../../support/package/ecosystem.ts'
import { root } from '../../support/package/packed.ts'
import { fullIf } from '../../support/repeats.ts'
import { prismaProject } from './prisma.ts'

/** The clients that `npm run check:ecosystem` neither generates nor installs. */
const OTHER_CLIENTS = `
import { connect, type Lease } from 'holdfast'
import { guard, postgres } from 'holdfast/postgres'
import type { IDatabase, ITask } from 'pg-promise'
import type { DataSource } from 'typeorm'
import type { Prisma, PrismaClient } from './generated/index.js'

declare function value<T>(): T

connect(value<IDatabase<{}>>())
postgres(value<IDatabase<{}>>())
connect(value<DataSource>())
postgres(value<DataSource>())
guard(value<Lease>(), value<ITask<{}>>())
guard(value<Lease>(), value<Prisma.TransactionClient>())
${['PrismaClient', 'Prisma.TransactionClient', 'ITask<{}>']
  .flatMap((type) => [`connect(value<${type}>())`, `postgres(value<${type}>())`])
  .map((call) => `// @ts-expect-error\n${call}`)
  .join('\n')}
`

const KYSELY_LINES = /^(\/\/ @ts-expect-error\n)?.*Kysely.*\n/gm

let folder: string

// Inside the project and without a package.json, so that `holdfast` is the built package.
beforeAll(async () => {
  folder = ecosystemFolder()
  const consumer = join(folder, 'consumer')
  const older = join(consumer, 'older')
  mkdirSync(older, { recursive: true })
  writeFileSync(join(older, 'other.ts'), OTHER_CLIENTS)
  const olderModules = join(root, 'test/ecosystem/older-drivers/node_modules')
  symlinkSync(olderModules, join(older, 'node_modules'), 'dir')
  symlinkSync(join(await prismaProject(), 'generated'), join(older, 'generated'), 'dir')
  const compilerOptions = {
    target: 'es2022',
    lib: ['es2023', 'esnext.disposable'],
    types: ['node'],
    module: 'nodenext',
    strict: true,
    skipLibCheck: true,
    noEmit: true,
    pretty: false,
  }
  const files = ['current.ts', 'older/other.ts']
  writeFileSync(join(consumer, 'clients.json'), JSON.stringify({ compilerOptions, files }))
})

for (const compiler of ['typescript', 'typescript52', 'typescript59', 'typescript60']) {
  const isCurrent = compiler === 'typescript'
  it(`compiles only the accepted clients with ${compiler}`, fullIf(!isCurrent), () => {
    const source = readFileSync(join(import.meta.dirname, 'client-types.ts'), 'utf8')
    // Kysely has no types for that compiler.
    const usable = compiler === 'typescript52' ? source.replaceAll(KYSELY_LINES, '') : source
    writeFileSync(join(folder, 'consumer/current.ts'), usable)
    const modules = isCurrent ? join(root, 'node_modules') : ecosystemModules
    expect(typeErrors(folder, join(modules, compiler), 'clients')).toEqual([])
  })
}
