/** Next.js calls this once when a server starts, and not during the build or on a hot reload. */
export async function register(): Promise<void> {
  // The condition keeps Holdfast out of the bundle for the Edge runtime.
  if (process.env['NEXT_RUNTIME'] === 'nodejs') {
    const { startJobs } = await import('./lib/jobs')
    startJobs()
  }
}
