import { readFileSync } from 'node:fs'
import { context, ROOT_CONTEXT, SpanStatusCode, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import type { ReadableSpan } from '@opentelemetry/sdk-trace'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { rig, watch } from '../../test/support/simulation/rig.ts'
import { Reports } from '../../test/support/telemetry.ts'

const { version } = JSON.parse(
  readFileSync(new URL('../../package.json', import.meta.url), 'utf8'),
) as { version: string }

const ENGINE = 'faulty memory'
const UNRESPONSIVE = { loseRequest: 1, patienceMs: 100 }

let reports: Reports
const startTelemetry = (...options: ConstructorParameters<typeof Reports>): Reports => {
  reports = new Reports(...options)
  return reports
}
beforeAll(() => {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
})
afterEach(() => reports.stop())
afterAll(() => context.disable())

const traceId = (span: ReadableSpan): string => span.spanContext().traceId

/** Runs `work` inside an application span, and then ends that span. */
async function withRequestSpan<T>(work: () => Promise<T>): Promise<T> {
  const span = reports.tracers.getTracer('user').startSpan('request', {}, ROOT_CONTEXT)
  try {
    return await context.with(trace.setSpan(ROOT_CONTEXT, span), work)
  } finally {
    span.end()
  }
}

describe('the span of an acquire', () => {
  it("is a child of the caller's active span", async () => {
    const { process } = rig()
    const { holdfast } = process()
    startTelemetry()
    await withRequestSpan(async () => {
      await holdfast.semaphore('s', { capacity: 3 }).run(async () => {}, { permits: 2 })
    })
    const [acquire, request] = [reports.span('acquire semaphore'), reports.span('request')]
    expect(acquire.parentSpanContext?.spanId).toBe(request.spanContext().spanId)
    expect(traceId(acquire)).toBe(traceId(request))
    expect(acquire.attributes).toEqual({
      'holdfast.engine': ENGINE,
      'holdfast.lock.kind': 'semaphore',
      'holdfast.lease.permits': 2,
      'holdfast.lease.fence': expect.any(Number),
      'holdfast.acquire.outcome': 'granted',
      'holdfast.wait.duration': 0,
    })
    expect(acquire.status).toEqual({ code: SpanStatusCode.UNSET })
    expect(acquire.events).toEqual([])
    expect(acquire.instrumentationScope).toMatchObject({ name: 'holdfast', version })
  })

  it('records the wait duration and queue position', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    const first = await holdfast.mutex('m').acquire()
    const second = holdfast.mutex('m').acquire()
    await clock.advance(10)
    startTelemetry()
    const third = holdfast.mutex('m').acquire()
    await clock.advance(250)
    await first.release()
    await clock.advance(10_000)
    await (await second).release()
    await third
    expect(reports.span('acquire mutex').attributes).toMatchObject({
      'holdfast.wait.duration': 10.25,
      'holdfast.line.joined_ahead': 1,
      'holdfast.line.ahead': 0,
    })
  })

  it('ends with the error of a call that was not granted', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    await holdfast.mutex('secret').acquire({ ttlMs: 60_000 })
    startTelemetry()
    const late = watch(holdfast.mutex('secret').acquire({ timeoutMs: 100 }))
    await clock.advance(100)
    expect(late.error).toMatchObject({ code: 'HOLDFAST_ACQUIRE_TIMEOUT' })
    const { attributes, events, status } = reports.span('acquire mutex')
    expect(attributes).toMatchObject({
      'error.type': 'HOLDFAST_ACQUIRE_TIMEOUT',
      'holdfast.acquire.outcome': 'timeout',
      'holdfast.wait.duration': 0.1,
      'holdfast.line.joined_ahead': 0,
    })
    expect(status).toEqual({ code: SpanStatusCode.ERROR })
    expect(events.map(({ name }) => name)).toEqual(['exception'])
    expect(events[0]?.attributes?.['exception.type']).toBe('HOLDFAST_ACQUIRE_TIMEOUT')
    // The messages of errors name the lock.
    expect(JSON.stringify({ attributes, events, status })).not.toContain('secret')
  })

  it('has no error status if the lock is busy or the caller aborts', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    await holdfast.mutex('m').acquire({ ttlMs: 60_000 })
    startTelemetry()
    await holdfast.mutex('m').tryAcquire()
    const controller = new AbortController()
    const aborted = watch(holdfast.mutex('m').acquire({ signal: controller.signal }))
    await clock.advance(10)
    controller.abort()
    await clock.advance(10)
    expect(aborted.settled).toBe(true)
    const outcomes = reports.spans.map(({ attributes }) => attributes['holdfast.acquire.outcome'])
    expect(outcomes).toEqual(['busy', 'aborted'])
    for (const { attributes, status } of reports.spans) {
      expect(status.code).toBe(SpanStatusCode.UNSET)
      expect(attributes).not.toHaveProperty('error.type')
    }
  })

  it('records an engine error with the outcome "failed"', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({ plan: [{ ...UNRESPONSIVE }], requestTimeoutMs: 300 })
    startTelemetry()
    const failed = watch(holdfast.mutex('m').acquire({ timeoutMs: 1000 }))
    await clock.advance(2000)
    expect(failed.settled).toBe(true)
    expect(reports.span('acquire mutex').attributes).toMatchObject({
      'error.type': 'HOLDFAST_ENGINE_FAILED',
      'holdfast.acquire.outcome': 'failed',
    })
  })
})

describe('the span of a hold', () => {
  it('lasts from grant to release, as a sibling linked to the acquire span', async () => {
    const { process } = rig()
    const { holdfast } = process()
    startTelemetry()
    const lease = await withRequestSpan(() => holdfast.mutex('m').acquire())
    expect(reports.spans.map(({ name }) => name)).toEqual(['acquire mutex', 'request'])
    await lease.release()
    const [acquire, hold] = [reports.span('acquire mutex'), reports.span('hold mutex')]
    expect(hold.parentSpanContext?.spanId).toBe(reports.span('request').spanContext().spanId)
    expect(hold.links.map(({ context: linked }) => linked)).toEqual([acquire.spanContext()])
    expect(hold.attributes).toEqual({
      'holdfast.engine': ENGINE,
      'holdfast.lock.kind': 'mutex',
      'holdfast.lease.permits': 1,
      'holdfast.lease.fence': lease.fence,
      'holdfast.hold.outcome': 'released',
    })
    expect(hold.status.code).toBe(SpanStatusCode.UNSET)
  })

  it("belongs to the caller's trace, even if a shared poll discovers the grant", async () => {
    const { clock, process } = rig()
    const { holdfast } = process({ plan: [{ operations: ['push'], loseRequest: 1 }] })
    const first = await holdfast.mutex('m').acquire()
    startTelemetry()
    const second = withRequestSpan(() => holdfast.mutex('m').acquire())
    await clock.advance(10)
    const other = reports.tracers.getTracer('user').startSpan('other', {}, ROOT_CONTEXT)
    await context.with(trace.setSpan(ROOT_CONTEXT, other), async () => {
      await first.release()
      await clock.advance(10_000)
    })
    await (await second).release()
    expect(traceId(reports.span('hold mutex'))).toBe(traceId(reports.span('request')))
    other.end()
  })

  it('ends with the loss of a lease that is never released', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({ plan: [{ fromMs: 10, ...UNRESPONSIVE }] })
    startTelemetry()
    await holdfast.mutex('m').acquire({ ttlMs: 1000 })
    await clock.advance(980)
    expect(reports.spans.map(({ name }) => name)).toEqual(['acquire mutex'])
    await clock.advance(20)
    const { attributes, events, status } = reports.span('hold mutex')
    expect(attributes).toMatchObject({
      'error.type': 'HOLDFAST_LEASE_LOST',
      'holdfast.hold.outcome': 'lost',
      'holdfast.loss.reason': 'expired',
    })
    expect(status).toEqual({ code: SpanStatusCode.ERROR })
    expect(events[0]?.attributes?.['exception.type']).toBe('HOLDFAST_LEASE_LOST')
  })

  it('distinguishes an unconfirmed release from a lost lease', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({ plan: [{ fromMs: 10, ...UNRESPONSIVE }], requestTimeoutMs: 300 })
    startTelemetry()
    const lease = await holdfast.mutex('m').acquire()
    await clock.advance(20)
    const released = watch(lease.release())
    await clock.advance(1000)
    expect(released.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    expect(reports.span('hold mutex').attributes).toMatchObject({
      'error.type': 'HOLDFAST_ENGINE_FAILED',
      'holdfast.hold.outcome': 'unconfirmed',
    })
  })
})

describe('the name of a lock', () => {
  it('is recorded as lockName maps it, and the original name does not leak', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    startTelemetry({ lockName: (name) => name.split(':')[0] })
    await holdfast.mutex('invoice:42').acquire({ ttlMs: 1000, renew: false })
    await clock.advance(2000)
    expect(reports.spans).toHaveLength(2)
    for (const { attributes } of reports.spans) {
      expect(attributes['holdfast.lock.name']).toBe('invoice')
    }
    const text = JSON.stringify(reports.spans.map(({ events, status }) => ({ events, status })))
    expect(text).not.toContain('invoice:42')
  })

  it('enables error messages and stack traces if lockName returns it unchanged', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    startTelemetry({ lockName: (name) => name })
    const lease = await holdfast.mutex('nightly').acquire({ ttlMs: 1000, renew: false })
    await clock.advance(2000)
    const { events, status } = reports.span('hold mutex')
    expect(status.message).toBe(String(lease.signal.reason.message))
    expect(events[0]?.attributes?.['exception.message']).toContain('"nightly"')
    expect(events[0]?.attributes?.['exception.stacktrace']).toContain('at ')
  })

  it('is omitted if lockName throws or does not return a string', async () => {
    const { process } = rig()
    const { holdfast } = process()
    startTelemetry({
      lockName: (name) => {
        if (name === 'b') throw new Error('mapping')
        return name === 'a' ? undefined : (7 as never)
      },
    })
    for (const name of ['a', 'b', 'c']) await holdfast.mutex(name).run(async () => {})
    expect(reports.spans).toHaveLength(6)
    for (const { attributes } of reports.spans) {
      expect(attributes).not.toHaveProperty('holdfast.lock.name')
    }
  })
})

describe('open spans', () => {
  it('end when instrumentation stops, without affecting their calls', async () => {
    const { process } = rig()
    const { holdfast } = process()
    startTelemetry()
    const lease = await holdfast.mutex('m').acquire()
    const waiting = holdfast.mutex('m').acquire()
    reports.end()
    expect(reports.spans).toHaveLength(3)
    await lease.release()
    expect((await waiting).held).toBe(true)
    expect(reports.spans).toHaveLength(3)
  })
})
