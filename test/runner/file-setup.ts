import { beforeEach, expect, inject } from 'vitest'
import { restrictServersTo } from '../support/servers/declared.ts'
import { tagsIn } from './tags.ts'

restrictServersTo([...tagsIn(expect.getState().testPath ?? ''), ...inject('servers')])

// Workers run with --no-warnings. Through the console, a warning is shown if its test fails.
// Files that share a worker each run this module.
process.removeAllListeners('warning').on('warning', (warning) => console.warn(String(warning)))

// A process logs each warning about its set-up only once, which must not depend on earlier tests.
beforeEach(() => Reflect.get(globalThis, Symbol.for('holdfast.warnings'))?.clear())
