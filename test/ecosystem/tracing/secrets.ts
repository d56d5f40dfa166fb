import { expect } from 'vitest'
import { type Application, isFromDriver, type Span } from './application.ts'

const MARKED = {
  name: 'marked-name-5d1c90e7',
  result: 'marked-result-8f3a61b2',
  error: 'marked-error-c47e20d9',
}

/** Also finds hex, and Base64 at each of its three alignments. */
function contains(text: string, secret: string): boolean {
  const bytes = Buffer.from(secret)
  const base64 = [0, 1, 2].map((start) => bytes.subarray(start).toString('base64').slice(0, -4))
  const hex = bytes.toString('hex')
  return [secret, hex, hex.toUpperCase(), ...base64].some((form) => text.includes(form))
}

/** Whether a text has the result and the job's error, in the words of the manual's tables. */
export function exposureIn(text: string): string {
  const [hasResult, hasError] = [contains(text, MARKED.result), contains(text, MARKED.error)]
  if (hasResult) return hasError ? 'Visible' : 'Only results'
  return hasError ? 'Only job errors' : 'Hidden'
}

const textOf = (spans: Span[]): string => spans.map(({ text }) => text).join('\n')

/** Stores a `once` result and a job's error, and reports what the driver's spans show. */
export async function storeSecrets(
  application: Application,
): Promise<{ readonly exposure: string; readonly hasLockName: boolean }> {
  await application.call('takeSpans')
  expect(await application.call('store', MARKED)).toBe(MARKED.result)
  const spans = await application.call<Span[]>('takeSpans')
  const own = textOf(spans.filter((span) => !isFromDriver(span)))
  expect(own).toContain('acquire mutex')
  expect(exposureIn(own), "Holdfast's own spans").toBe('Hidden')
  expect(contains(own, MARKED.name)).toBe(false)
  // "Hidden" counts only if the instrumentation has recorded statements.
  const driver = textOf(spans.filter(isFromDriver))
  if (driver !== '') expect(driver).toMatch(/"db\.(query\.text|statement)"/)
  return {
    exposure: driver === '' ? 'Not traced' : exposureIn(driver),
    hasLockName: contains(driver, MARKED.name),
  }
}
