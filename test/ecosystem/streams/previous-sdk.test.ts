// @module-tag ecosystem
// @module-tag redis
// @module-tag posix
// @module-tag full
import { describe } from 'vitest'
import { testChat } from './chat-cases.ts'

describe('AI SDK 6', () => testChat({ kind: 'sdk', framework: 'ai6' }))
