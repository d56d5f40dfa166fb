// @module-tag full
// @module-tag mocks
// @module-tag oldest-nestjs
/** Repeats the tests of the parent folder, which use the newest NestJS, on the oldest supported one. */
import * as core from '@nestjs/core'
import { HoldfastModule } from 'holdfast/nestjs'
import { describe, expect, it, vi } from 'vitest'

vi.mock('../../../node_modules/@nestjs/common', () => import('@nestjs/common'))
vi.mock('../../../node_modules/@nestjs/core', () => import('@nestjs/core'))

it("gives Holdfast this folder's NestJS", () => {
  const { providers } = HoldfastModule.forRoot()
  const tokens = providers?.flatMap((each) => ('inject' in each ? each.inject : []))
  expect(tokens).toContainEqual({ token: core.ModulesContainer, optional: true })
})

describe('the module and @Locked', async () => {
  await import('../nestjs.test.ts')
})

describe('@Cron with @Locked', async () => {
  await import('../nestjs-cron.test.ts')
})

describe('@Scheduled', async () => {
  await import('../nestjs-scheduled.test.ts')
})
