import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'

const NAMES = ['chromium', 'chromium-browser', 'google-chrome']

/** The browser of the tag `chromium`: `HOLDFAST_CHROMIUM`, or else the first one on PATH. */
export function chromiumPath(): string {
  const { HOLDFAST_CHROMIUM: setting, PATH = '' } = process.env
  const onPath = NAMES.flatMap((name) => PATH.split(delimiter).map((folder) => join(folder, name)))
  const found = (setting ? [setting] : onPath).find((file) => existsSync(file))
  if (found !== undefined) return found
  throw new Error(
    setting
      ? `${setting} does not exist`
      : 'chromium is not on PATH, and HOLDFAST_CHROMIUM is not set',
  )
}
