import { warnIgnoredParameters } from '../kit/index.ts'

/** The engine sets these for each command. The driver itself rejects unknown parameters. */
const OVERRIDDEN =
  /^(w|wtimeout(MS)?|j|journal|read(Concern|Preference)\w*|maxStalenessSeconds|retry\w+)$/i
/** These ask for what the engine does anyway, and Atlas puts two of them in its URLs. */
const SATISFIED = /^(w=majority|readPreference=primary|retry(Reads|Writes)=true)$/i

export function warnAboutParameters(url: string): void {
  warnIgnoredParameters(
    'MongoDB',
    url,
    (name, value) => OVERRIDDEN.test(name) && !SATISFIED.test(`${name}=${value}`),
  )
}
