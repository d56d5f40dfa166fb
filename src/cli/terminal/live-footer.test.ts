import ansi from 'ansi-escapes'
import { expect, it } from 'vitest'
import { LiveFooter } from './live-footer.ts'

it('skips unchanged frames, and erases a footer that a resize has wrapped', () => {
  const writes: string[] = []
  const stdout = { columns: 20, write: (text: string) => writes.push(text) }
  const footer = new LiveFooter(stdout as never)
  footer.update(['log'], ['0123456789'])
  footer.update([], ['0123456789'])
  stdout.columns = 4
  footer.update(['end'], [])
  footer.close()
  expect(writes).toEqual([
    ansi.cursorHide,
    `${ansi.eraseLines(1)}log\n0123456789\n`,
    `${ansi.eraseLines(4)}end\n`,
    ansi.cursorShow,
  ])
})
