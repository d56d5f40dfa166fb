import type { Finding } from '../index.ts'
import { parse, wordsOf } from './common/arguments.ts'
import { explained, open, urlOf } from './common/connection.ts'
import { EXIT } from './common/exit.ts'
import { problemLine } from './common/problem.ts'
import { shownUrl, withoutSecrets } from './common/secret.ts'
import { IN_VAIN, tellWarnings } from './common/warnings.ts'
import { DOCTOR } from './specs/looking.ts'
import { wrap } from './terminal/layout.ts'
import type { CommandStreams } from './terminal/streams.ts'
import { type Style, styleFor, widthFor } from './terminal/style.ts'
import { count, jsonLine, visible } from './terminal/text.ts'

/** Checks the engine; exits with 1 when something endangers a promise. */
export async function doctor(args: readonly string[], world: CommandStreams): Promise<number> {
  const parsed = parse(DOCTOR, args)
  wordsOf(DOCTOR, parsed, 0)
  const url = urlOf(parsed, world.env)
  tellWarnings((message, code) => {
    // The others are among the findings.
    if (code !== IN_VAIN) return
    const teller = { command: DOCTOR.name, args, env: world.env }
    world.stderr.write(problemLine(teller, 'warning', message))
  })
  const holdfast = await open(url)
  try {
    const found = await explained(url, async () => await holdfast.diagnose())
    const findings = found.map((finding) => masked(finding, url))
    if (parsed.options['json']) {
      for (const finding of findings) world.stdout.write(`${jsonLine(finding)}\n`)
    } else {
      const where = url === undefined ? 'the file of this user' : shownUrl(url)
      const lines = picture(findings, styleFor(world), Math.min(100, widthFor(world)))
      world.stdout.write(`${holdfast.engine.name}: ${where}\n\n${lines.join('\n')}\n`)
    }
    return findings.some(endangers) ? EXIT.failed : EXIT.ok
  } finally {
    await holdfast.close()
  }
}

function endangers({ severity }: Finding): boolean {
  return severity !== 'note'
}

/** A finding may repeat a message of the client, which may repeat the URL. */
function masked(finding: Finding, url: string | undefined): Finding {
  const clean = (text: string): string => withoutSecrets(text, url ?? '')
  const { seen, endangers: promise, advice } = finding
  return { ...finding, seen: clean(seen), endangers: clean(promise), advice: clean(advice) }
}

function picture(findings: readonly Finding[], style: Style, width: number): string[] {
  const paint = { danger: style.bad, warning: style.warn, note: style.dim }
  const lines = findings.flatMap(({ severity, code, seen, endangers: promise, advice }) => [
    `${paint[severity](severity)}  ${style.bold(code)}`,
    ...[seen, `Endangers: ${promise}`, `To do: ${advice}`].flatMap((text) =>
      wrap(visible(text), width - 2).map((line) => `  ${line}`),
    ),
    '',
  ])
  const serious = findings.filter(endangers).length
  if (serious > 0) return [...lines, style.bad(`${count(serious, 'finding')} to look at.`)]
  // Nobody may take a look that was refused for a good one.
  const isBlind = findings.some(({ code }) => code === 'not-checked')
  const verdict = isBlind
    ? style.warn('Nothing was found, but not everything could be looked at.')
    : style.good('Nothing endangers a promise.')
  return [...lines, verdict]
}
