import axe from 'axe-core'
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest'
import { chromiumPath } from '../../support/clients/chromium.ts'

type Open = (url: string, options?: BrowserContextOptions) => Promise<Page>

/**
 * Starts Chromium for a test file. A test fails if its page throws, violates its content security
 * policy or requests anything from another origin.
 */
export function useBrowser(): Open {
  let browser: Browser
  beforeAll(async () => {
    browser = await chromium.launch({
      executablePath: chromiumPath(),
      args: ['--disable-gpu', '--disable-quic'],
    })
  })
  afterAll(() => browser.close())
  return async (url, options) => {
    const page = await browser.newPage({ locale: 'en-US', ...options })
    page.setDefaultTimeout(180_000)
    const problems: string[] = []
    page.on('pageerror', ({ message }) => problems.push(message))
    page.on('console', (message) => {
      if (message.text().includes('Content Security Policy')) problems.push(message.text())
    })
    page.on('request', (request) => {
      if (new URL(request.url()).origin !== new URL(url).origin) problems.push(request.url())
    })
    onTestFinished(async () => {
      await page.close()
      expect(problems).toEqual([])
    })
    await page.goto(url)
    return page
  }
}

/** Waits until an element that matches `selector` contains the text. */
export function see(page: Page, hasText: string | RegExp, selector = 'main'): Promise<void> {
  return page.locator(selector, { hasText }).first().waitFor()
}

/** Follows a link of the navigation. */
export async function visit(page: Page, name: string): Promise<void> {
  await page.locator('nav a', { hasText: name }).click()
  await see(page, name, 'nav [aria-current]')
}

/** Presses a button, and confirms its dialog. */
export async function press(page: Page, label: string, answer = label): Promise<void> {
  await page.getByRole('button', { name: `${label}…` }).click()
  await page.getByRole('dialog').getByRole('button', { name: answer }).click()
  await page.locator('dialog').waitFor({ state: 'detached' })
}

export async function forceRelease(page: Page): Promise<void> {
  await page.getByRole('button', { name: 'Force release…' }).click()
  await page.getByRole('dialog').getByRole('button', { name: 'Force release' }).click()
  await see(page, 'Lease released', '[role=status]')
}

/** The violations of the given axe rules, or of all default rules. */
async function violations(page: Page, runOnly?: string[]): Promise<string[]> {
  if (await page.evaluate('!window.axe')) await page.evaluate(axe.source)
  const options = JSON.stringify({ resultTypes: ['violations'], preload: false, runOnly })
  const found = await page.evaluate<axe.Result[]>(`axe.run(${options}).then((r) => r.violations)`)
  return found.map(({ id, nodes: [node] }) => `${id}: ${node?.html} ${node?.failureSummary}`)
}

/** Runs axe in a wide, light layout and in a narrow, dark one. */
export async function expectAccessible(page: Page, title: string): Promise<void> {
  await page.emulateMedia({ colorScheme: 'light' })
  await page.setViewportSize({ width: 1280, height: 800 })
  expect(await violations(page), title).toEqual([])
  await page.emulateMedia({ colorScheme: 'dark' })
  await page.setViewportSize({ width: 360, height: 800 })
  const rules = ['color-contrast', 'scrollable-region-focusable']
  expect(await violations(page, rules), title).toEqual([])
  expect(await page.evaluate('document.documentElement.scrollWidth'), title).toBe(360)
}
