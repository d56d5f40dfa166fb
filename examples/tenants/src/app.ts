import { setTimeout as sleep } from 'node:timers/promises'
import { zValidator } from '@hono/zod-validator'
import { desc, eq } from 'drizzle-orm'
import { EngineError, FingerprintError, type Holdfast } from 'holdfast'
import { nextTicks, type ScheduleEachHandle } from 'holdfast/schedule'
import { Hono } from 'hono'
import { HTTPException } from 'hono/http-exception'
import { z } from 'zod'
import { type Database, reports, tenants } from './db.ts'
import { pay } from './payments.ts'

const identifier = z.string().regex(/^[\w-]{1,64}$/)
// Printable ASCII only, because the error of a failed query is logged with its parameters.
const setting = z
  .string()
  .max(100)
  .regex(/^[ -~]*$/, 'Use only printable ASCII characters.')
  .nullable()

// A real service takes the tenant from the authenticated session, not from the path.
const tenantParam = zValidator('param', z.object({ id: identifier }))
const timingBody = zValidator('json', z.object({ cron: setting, timezone: setting.default(null) }))
const paymentBody = zValidator('json', z.object({ amount: z.int().min(1).max(10_000) }))
const keyHeader = zValidator('header', z.object({ 'idempotency-key': identifier }))

export function createApp(holdfast: Holdfast, db: Database, schedules: ScheduleEachHandle): Hono {
  const app = new Hono()

  async function findTiming(id: string) {
    const { cron, timezone } = tenants
    const [timing] = await db.select({ cron, timezone }).from(tenants).where(eq(tenants.id, id))
    return timing
  }

  app.put('/tenants/:id/schedule', tenantParam, timingBody, async (c) => {
    const { id } = c.req.valid('param')
    const timing = c.req.valid('json')
    let next: Date[]
    try {
      next = nextTicks(timing, 3)
    } catch (error) {
      return c.json({ error: (error as Error).message }, 400)
    }
    await db
      .insert(tenants)
      .values({ id, ...timing })
      .onConflictDoUpdate({ target: tenants.id, set: timing })
    // Every replica sees the change at its next list. Only "send now" has to wait for one.
    return c.json({ next })
  })

  app.get('/tenants/:id/schedule', tenantParam, async (c) => {
    const { id } = c.req.valid('param')
    const timing = await findTiming(id)
    if (!timing) return c.notFound()
    const job = await holdfast.job(`report:${id}`)
    const last = job?.runs[0]
    // `job.nextTick` lags an edit, so compute the next run from the row.
    const [nextRun = null] = job?.paused ? [] : nextTicks(timing, 1)
    // A whole run also has host names and stack traces, which a tenant should not see.
    const lastRun = last ? { startedAt: new Date(last.startedAt), outcome: last.outcome } : null
    return c.json({ ...timing, lastRun, nextRun, delayed: job?.deferredAt !== undefined })
  })

  // "Send now"
  app.post('/tenants/:id/reports', tenantParam, async (c) => {
    const { id } = c.req.valid('param')
    const timing = await findTiming(id)
    if (!timing) return c.notFound()
    if (!timing.cron) return c.json({ error: 'Reports are switched off.' }, 409)
    const request = () => holdfast.runJob(`report:${id}`, { timeoutMs: 5000 })
    const first = await request()
    // Until a replica has listed a row that is new or was off, `runJob` replies `unknown`.
    // `refresh()` can take 6 s, so the other requests do not wait for it.
    const { status } = first.status === 'unknown' ? await schedules.refresh().then(request) : first
    if (status === 'started') return c.json({ status: 'sending' }, 202)
    // The request is stored, and waits for a run, a slot or the end of a deferral.
    if (status === 'queued' || status === 'pending') return c.json({ status: 'queued' }, 202)
    return c.json({ error: 'The report was not sent. Try again.' }, 503)
  })

  app.get('/tenants/:id/reports', tenantParam, async (c) => {
    const isOwn = eq(reports.tenant, c.req.valid('param').id)
    const latest = db.select().from(reports).where(isOwn).orderBy(desc(reports.tick)).limit(20)
    return c.json(await latest)
  })

  app.post('/tenants/:id/payments', tenantParam, keyHeader, paymentBody, async (c) => {
    const tenant = c.req.valid('param').id
    if ((await db.$count(tenants, eq(tenants.id, tenant))) === 0) return c.notFound()
    const idempotencyKey = c.req.valid('header')['idempotency-key']
    return c.json(await pay(db, { tenant, idempotencyKey, ...c.req.valid('json') }), 201)
  })

  // Not for a liveness probe: Holdfast reconnects by itself, and a restart would interrupt work.
  // It ignores jobs, because one tenant's failure must not take a replica out of service.
  app.get('/health', async (c) => {
    const replied = holdfast.inspect('health').then(
      () => true,
      () => false,
    )
    const healthy = await Promise.race([replied, sleep(1000, false)])
    return c.json({ healthy }, healthy ? 200 : 503)
  })

  app.onError((error, c) => {
    if (error instanceof HTTPException) return error.getResponse()
    if (error instanceof FingerprintError) {
      return c.json({ error: 'This key was used for another amount.' }, 422)
    }
    console.error(error)
    return c.json({ error: 'The request failed.' }, error instanceof EngineError ? 503 : 500)
  })

  return app
}
