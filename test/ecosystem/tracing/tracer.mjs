/** OpenTelemetry with its default settings. It exports to memory, and detects no resources. */
import { IORedisInstrumentation } from '@opentelemetry/instrumentation-ioredis'
import { KnexInstrumentation } from '@opentelemetry/instrumentation-knex'
import { MongoDBInstrumentation } from '@opentelemetry/instrumentation-mongodb'
import { MySQL2Instrumentation } from '@opentelemetry/instrumentation-mysql2'
import { PgInstrumentation } from '@opentelemetry/instrumentation-pg'
import { RedisInstrumentation } from '@opentelemetry/instrumentation-redis'
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-node'

/** Instruments the drivers that are loaded afterwards with `require`. */
export function startTracing(sampler, mysqlOptions) {
  const exporter = new InMemorySpanExporter()
  const spanProcessors = [new SimpleSpanProcessor(exporter)]
  const provider = new NodeTracerProvider({ spanProcessors, ...(sampler && { sampler }) })
  provider.register()
  for (const instrumentation of [
    new IORedisInstrumentation(),
    new KnexInstrumentation(),
    new MongoDBInstrumentation(),
    new MySQL2Instrumentation(mysqlOptions),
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
