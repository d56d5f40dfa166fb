/**
 * Hands what the library warns of to `tell`, in place of Node's own lines. Warnings of Node itself
 * are not meant for users of a program, and are left out.
 */
export function tellWarnings(tell: (message: string, code: string | undefined) => void): void {
  listen(({ code, message }) => tell(message, code))
}

/** The code of what a URL asks for in vain, which no look at the engine finds. */
export const IN_VAIN = 'unknown-option'

/**
 * The same, each warning about `subject` once a day: who runs a job every minute reads it, and may
 * be unable to change the server.
 */
export function tellWarningsDaily(subject: string, tell: (message: string) => void): void {
  listen(({ code, message }) => {
    // Loaded when there is something to tell.
    const telling = import('./warning-throttle.ts').then(({ isNews }) => {
      // Most messages have figures that change. Those in vain have one code, and each its own name.
      const what = code === undefined || code === IN_VAIN ? message : code
      if (isNews(`${what} ${subject}`)) tell(message)
    })
    underWay = Promise.all([underWay, telling])
  })
}

let underWay: Promise<unknown> = Promise.resolve()

/** Resolves when all that was warned of so far is told. */
export async function warningsTold(): Promise<void> {
  await underWay
}

type Warning = Error & { readonly code?: string }

function listen(hear: (warning: Warning) => void): void {
  process.removeAllListeners('warning')
  process.on('warning', (warning) => {
    if (warning.name === 'HoldfastWarning') hear(warning)
  })
}
