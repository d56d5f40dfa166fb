/** OpenTelemetry with its default settings. It exports to memory, and detects no resources. */
import { context, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { IORedisInstrumentation } from '@opentelemetry/instrumentation-ioredis'
import { MongoDBInstrumentation } from '@opentelemetry/instrumentation-mongodb'
import { MySQL2Instrumentation } from '@opentelemetry/instrumentation-mysql2'
import { PgInstrumentation } from '@opentelemetry/instrumentation-pg'
import { RedisInstrumentation } from '@opentelemetry/instrumentation-redis'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { MySQL2Instrumentation as OlderMySQL2Instrumentation } from 'instrumentation-mysql2-071'

/** Instruments the drivers that are loaded afterwards with `require`. */
export function startTracing(sampler, { mysqlTracing, olderMysqlTracing }) {
  const exporter = new InMemorySpanExporter()
  const spanProcessors = [new SimpleSpanProcessor({ exporter })]
  const provider = new TracerProvider({ spanProcessors, ...(sampler && { sampler }) })
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  trace.setGlobalTracerProvider(provider)
  for (const instrumentation of [
    new IORedisInstrumentation(),
    new MongoDBInstrumentation(),
    new (olderMysqlTracing ? OlderMySQL2Instrumentation : MySQL2Instrumentation)(mysqlTracing),
    new PgInstrumentation(),
    new RedisInstrumentation(),
  ]) {
    instrumentation.setTracerProvider(provider)
  }
  return {
    inRequest: (work) =>
      provider
        .getTracer('application')
        .startActiveSpan('request', (span) => work().finally(() => span.end())),
    /** The spans that have ended since the last call. */
    takeSpans: () => {
      const spans = exporter.getFinishedSpans()
      exporter.reset()
      return spans.map(({ instrumentationScope, name, attributes, events, links, status }) => ({
        scope: instrumentationScope.name,
        text: JSON.stringify({ name, attributes, events, links, status }),
      }))
    },
  }
}
