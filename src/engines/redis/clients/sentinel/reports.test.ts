import { describe, expect, it } from 'vitest'
import { choosePrimary, parseDetails } from './reports.ts'

const details = ['name', 'runid', 'ip', '10.0.0.1', 'port', '6379', 'runid', 'one']

describe('the reply to SENTINEL MASTER', () => {
  it('provides the run ID and the epoch', () => {
    const reply = [...details, 'config-epoch', '7']
    const report = { primary: '10.0.0.1:6379', epoch: 7, runId: 'one' }
    expect(parseDetails('10.0.0.1:6379', reply)).toEqual(report)
  })

  it('provides no run ID while it still describes the old primary', () => {
    const reply = [...details, 'config-epoch', '8']
    const report = { primary: '10.0.0.2:6379', epoch: 8, runId: undefined }
    expect(parseDetails('10.0.0.2:6379', reply)).toEqual(report)
  })

  it('provides neither if it is malformed', () => {
    const report = { primary: 'a:1', epoch: undefined, runId: undefined }
    for (const reply of [null, 'OK', []]) expect(parseDetails('a:1', reply)).toEqual(report)
  })
})

describe('choosePrimary', () => {
  it('prefers the highest epoch, and then the majority', () => {
    const reports = [
      { primary: 'a:1', epoch: 1 },
      { primary: 'a:1', epoch: 1 },
      { primary: 'a:1', epoch: 1 },
      { primary: 'b:1', epoch: 2, runId: 'one' },
      { primary: 'c:1', epoch: 2, runId: 'two' },
      { primary: 'c:1', epoch: 2, runId: 'two' },
    ]
    expect(choosePrimary(reports)).toEqual({
      primary: 'c:1',
      aliases: new Set(['c:1']),
      others: new Set(['a:1', 'b:1']),
      outdated: new Set(['a:1']),
    })
    expect(choosePrimary(reports, 'c:1')?.primary).toBe('b:1')
    expect(choosePrimary([])).toBeUndefined()
  })
})
