// @module-tag ecosystem
// @module-tag redis
// @module-tag posix
import { describe } from 'vitest'
import { testChat } from './chat-cases.ts'

describe('AI SDK 7', () => testChat({ kind: 'sdk', framework: 'ai' }))
describe('Hono', () => testChat({ kind: 'hono' }))
