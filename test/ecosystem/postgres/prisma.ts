import { generatePrisma } from '../../support/package/ecosystem.ts'

const FILES = {
  'package.json': '{ "private": true }',
  'schema.prisma': `generator client {
  provider = "prisma-client-js"
  output   = "./generated"
}
datasource db {
  provider = "postgresql"
}
model Stock {
  item   String @id
  number Int
}`,
}

let folder: Promise<string> | undefined

/** A project whose folder `generated` has a client of Prisma 7 for PostgreSQL. */
export function prismaProject(): Promise<string> {
  folder ??= generatePrisma(FILES)
  return folder
}
