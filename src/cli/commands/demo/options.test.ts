import { describe, expect, it } from 'vitest'
import { readOptions } from './options.ts'

describe('readOptions', () => {
  it('has a default for everything', () => {
    expect(readOptions([], {})).toEqual({
      scene: 'line',
      processes: 5,
      taskMs: 1200,
      url: undefined,
      redis: false,
      json: false,
    })
  })

  it("never connects --ui to the user's engine", () => {
    const options = readOptions(['--ui', '--port=4300'], { HOLDFAST_URL: 'redis://b' })
    expect(options).toMatchObject({ uiPort: 4300, url: undefined })
    expect(() => readOptions(['--ui', '--url=redis://b'], {})).toThrow('combined with --url')
    expect(() => readOptions(['--port=4300'], {})).toThrow('--port needs --ui')
  })

  it('reads every option', () => {
    const args = ['--crash', '--processes=3', '--task-ms', '50', '--url', 'redis://a', '--json']
    expect(readOptions(args, { HOLDFAST_URL: 'redis://b' })).toEqual({
      scene: 'crash',
      processes: 3,
      taskMs: 50,
      url: 'redis://a',
      redis: false,
      json: true,
    })
    expect(readOptions(['--try'], {})).toMatchObject({ scene: 'try' })
  })

  it('reads HOLDFAST_URL, and rejects an empty one', () => {
    expect(readOptions([], { HOLDFAST_URL: 'redis://b' })).toMatchObject({ url: 'redis://b' })
    expect(() => readOptions([], { HOLDFAST_URL: '' })).toThrow('HOLDFAST_URL) is empty')
  })

  it('ignores HOLDFAST_URL with --redis', () => {
    const options = readOptions(['--redis'], { HOLDFAST_URL: 'redis://b' })
    expect(options).toMatchObject({ redis: true, url: undefined })
  })

  it.each([
    [['--redis', '--url', 'redis://a']],
    [['--processes', '51']],
    [['--processes', '1.5']],
    [['--processes', '']],
    [['--processes=-1']],
    [['--task-ms', '0']],
    [['--task-ms', '1e3']],
    [['--task-ms', '99999999999']],
    [['--task-ms=soon']],
    [['--try', '--crash']],
    [['--crash', '--processes', '1']],
    [['--url', 'memory:']],
    [['--task-ms', '-5']],
    [['--url']],
  ])('refuses %j with code 64', (args) => {
    expect(() => readOptions(args, {})).toThrow(expect.objectContaining({ exitCode: 64 }))
  })
})
