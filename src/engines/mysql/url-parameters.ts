/** Clients differ in case and punctuation, as in ssl-mode, sslMode and ssl_mode. */
export function normalize(text: string): string {
  return text.toLowerCase().replace(/[-_]/g, '')
}

/** Never quotes the URL, which may contain a password. */
export function invalid(problem: string): TypeError {
  return new TypeError(`The MySQL URL ${problem}.`)
}

export interface Parameter {
  readonly name: string
  /** The normalized name. */
  readonly key: string
  readonly value: string
  /** The quoted name, unless it precedes an @ and so could be part of an unescaped password. */
  readonly label: string
}

/** Records which parameters took effect, so that all others can be reported. */
export class UrlParameters {
  readonly all: readonly Parameter[]
  readonly used: Set<string> = new Set()

  constructor(url: URL) {
    this.all = [...url.searchParams].map(([name, value], index, pairs) => {
      const label = pairs.slice(index).join().includes('@')
        ? 'a parameter before an @'
        : `"${name}"`
      return { name, key: normalize(name), value, label }
    })
  }

  /** The parameter for the first of `keys` that has a value. */
  find(...keys: string[]): Parameter | undefined {
    return keys.map((key) => this.all.findLast((one) => one.key === key)).find((one) => one?.value)
  }

  use(...keys: string[]): string | undefined {
    const found = this.find(...keys)
    if (found) this.used.add(found.name)
    return found?.value
  }
}
