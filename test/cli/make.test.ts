import { writeFileSync } from 'node:fs'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { CliSandbox, main } from './support.ts'

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

const holdfast = `"${process.execPath}" "${main}" run`

/** Two jobs that succeed only if they run concurrently. Alone, each times out. */
const PAIR = `all: one two
one: OTHER = two
two: OTHER = one
one two:
	@touch $@; for i in $$(seq 400); do [ -e $(OTHER) ] && exit; sleep 0.05; done; exit 9
`

describe('the make jobserver', { tags: ['make'] }, () => {
  it.each(['pair', 'x'])('is available to a make that holdfast runs: %s', async (inner) => {
    writeFileSync(sandbox.file('pair.mk'), PAIR)
    // A nested holdfast passes it on as well.
    const within = inner === 'x' ? '' : `-- ${holdfast} y `
    writeFileSync(
      sandbox.file('Makefile'),
      `all:\n\t+@${holdfast} x ${within}-- $(MAKE) -f pair.mk\n`,
    )
    // Without the jobserver, the inner make warns and runs one job at a time.
    const { code, err } = await sandbox.run('make', ['-j2'], { LC_ALL: 'C', MAKEFLAGS: '' }).end()
    expect({ code, err }).toEqual({ code: 0, err: '' })
  })

  it('works through holdfast with inherited descriptors and with a FIFO', async () => {
    // Takes a token and returns it, as make does.
    const take = (from: string, to: string): string =>
      `echo "$MAKEFLAGS"; head -c 1 <${from} && printf + >${to} && echo " back"`
    const pipe = `mkfifo p; exec 5<>p; printf + >&5; exec 3<p 4>p 5>&-
      MAKEFLAGS='-j2 --jobserver-auth=3,4' ${holdfast} x -c '${take('&3', '&4')}'; head -c 1 <&3`
    expect(await sandbox.run('bash', ['-c', pipe]).end()).toMatchObject({
      code: 0,
      out: '-j2 --jobserver-auth=3,4\n+ back\n+',
    })
    const fifo = `mkfifo q; exec 5<>q; printf + >&5
      MAKEFLAGS="-j2 --jobserver-auth=fifo:q" ${holdfast} x -c '${take('q', 'q')}'; head -c 1 <&5`
    expect(await sandbox.run('bash', ['-c', fifo]).end()).toMatchObject({
      code: 0,
      out: '-j2 --jobserver-auth=fifo:q\n+ back\n+',
    })
  })
})
