/** Compares the index of methods with the API reports, which test/package keeps equal to the build. */
import { readdirSync, readFileSync } from 'node:fs'
import { expect, it } from 'vitest'

const docs = new URL('../../docs/', import.meta.url)
const read = (path: string): string => readFileSync(new URL(path, docs), 'utf8')

/** What the index calls an object of each type. */
const RECEIVERS: Readonly<Record<string, string>> = {
  AllLease: 'lease',
  AllLocks: 'lock',
  Election: 'election',
  Holdfast: 'holdfast',
  HoldfastModule: 'HoldfastModule',
  Leadership: 'leadership',
  Lease: 'lease',
  Lock: 'lock',
  LockManager: 'locks',
  Mutex: 'lock',
  OwnedLock: 'owned',
  ReadWriteLock: 'lock',
  ScheduleEachHandle: 'handle',
  ScheduleHandle: 'handle',
  Semaphore: 'lock',
  SimulatedClock: 'clock',
  Ui: 'ui',
  UiServer: 'uiServer',
}

/** The index links to the page of each of these, which has its exports. */
const LISTED_AS_A_WHOLE = ['holdfast/engine', 'holdfast/redlock', 'holdfast/redis-semaphore']

/** Only the memory engine calls the methods of its store. */
const WITHOUT_METHODS = ['MemoryStore']

const reports = readdirSync(new URL('api', docs)).map((file) => ({
  entryPoint: `holdfast/${file.replace('.api.md', '')}`.replace('/index', ''),
  text: read(`api/${file}`).replaceAll(/^\/\/ @public @deprecated\n.*/gm, ''),
}))

const namesIn = (text: string, pattern: RegExp): string[] =>
  [...text.matchAll(pattern)].map(([, name = '']) => name)

const FUNCTION = /^export function (\w+)/gm
const EXPORT = /^export (?:function|const|class|default) (\w+)/gm
const TYPE = /^export (class|interface) (\w+).*\{\n([^]*?)^\}/gm
const METHOD = /^ {4}(?:static |readonly )?(?!constructor)(\w+)(?:[(<]|: \(.*=>)/gm
const MEMBER = /^ {4}(?:static |readonly |get )?(\w+)/gm

/** The members of every class, and of the interfaces in `RECEIVERS`, as `receiver.member`. */
function membersOf(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(TYPE)].flatMap(([, kind, type = '', body = '']) => {
    const isIndexed = kind === 'class' ? !WITHOUT_METHODS.includes(type) : type in RECEIVERS
    if (!isIndexed) return []
    return namesIn(body, pattern).map((name) => `${RECEIVERS[type] ?? type}.${name}`)
  })
}

/** Each call in the first column, as `receiver.member` or `name from entry point`. */
const indexed = [...read('reference/methods.md').matchAll(/^\| \[(`.+?`)\]\(.*/gm)].flatMap(
  ([row, calls = '']) => {
    const [entryPoint] = namesIn(row, /\| `(holdfast[\w/-]*)` +\|/g)
    return namesIn(calls, /(?:^|, )`@?([\w.]+)/g).map((name) =>
      name.includes('.') ? name : `${name} from ${entryPoint}`,
    )
  },
)

it('lists every public function and method', () => {
  const api = reports
    .filter(({ entryPoint }) => !LISTED_AS_A_WHOLE.includes(entryPoint))
    .flatMap(({ entryPoint, text }) => [
      ...namesIn(text, FUNCTION).map((name) => `${name} from ${entryPoint}`),
      ...membersOf(text, METHOD),
    ])
  expect(api).toEqual(expect.arrayContaining(['holdfast.all', 'handle.refresh', 'ui.fetch']))
  const missing = api.filter((name) => !indexed.includes(name))
  expect(missing, 'add it to docs/reference/methods.md').toEqual([])
})

it('lists every entry point', () => {
  const isListed = (entryPoint: string) => indexed.some((name) => name.endsWith(` ${entryPoint}`))
  expect(reports.map(({ entryPoint }) => entryPoint).filter((each) => !isListed(each))).toEqual([])
})

it('lists only what exists, under the entry point that exports it', () => {
  const api = reports.flatMap(({ entryPoint, text }) => [
    ...namesIn(text, EXPORT).map((name) => `${name} from ${entryPoint}`),
    ...(LISTED_AS_A_WHOLE.includes(entryPoint) ? [] : membersOf(text, MEMBER)),
  ])
  expect(indexed.filter((name) => !api.includes(name))).toEqual([])
})
