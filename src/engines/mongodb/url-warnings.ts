import { warnIgnoredParameters } from '../kit/index.ts'

/** The engine sets these for each command, and a URL can ask for more than it does. */
const CONCERNS = /^(w|readConcern\w*)$/i
/** These ask for no more, and are meant for the application's client, like a read preference. */
const SATISFIED = /^(w=(0|1|majority)|readConcernLevel=(local|available|majority))$/i

/** The driver itself rejects unknown parameters. */
export function warnAboutParameters(url: string): void {
  warnIgnoredParameters(
    'MongoDB',
    url,
    (name, value) => CONCERNS.test(name) && !SATISFIED.test(`${name}=${value}`),
  )
}
