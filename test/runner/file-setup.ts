import { expect, inject } from 'vitest'
import { restrictServersTo } from '../support/declared.ts'
import { tagsIn } from './tags.ts'

restrictServersTo([...tagsIn(expect.getState().testPath ?? ''), ...inject('servers')])

// Workers run with --no-warnings. Through the console, a warning is shown if its test fails.
// Files that share a worker each run this module.
process.removeAllListeners('warning').on('warning', (warning) => console.warn(String(warning)))
