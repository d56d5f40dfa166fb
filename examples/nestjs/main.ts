/**
 * Injects Holdfast into a NestJS service. Two calls compete, as two processes would:
 *
 *   npx tsc -p examples/nestjs --outDir examples/nestjs/dist && node examples/nestjs/dist/main.js
 */
import 'reflect-metadata'
import { Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { HoldfastModule } from 'holdfast/nestjs'
import { InvoicesService } from './invoices.service.js'

const url = process.env['HOLDFAST_URL'] ?? 'redis://localhost:6379'

@Module({ imports: [HoldfastModule.forRoot({ url })], providers: [InvoicesService] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error', 'warn'] })
app.enableShutdownHooks()
const invoices = app.get(InvoicesService)
for (const outcome of await Promise.all([invoices.send('2026-11'), invoices.send('2026-11')])) {
  console.log(outcome)
}
console.log(await invoices.send('2026-11'))
const reminders = ['2026-11', '2026-11'].map((month) => invoices.remind(month))
for (const outcome of await Promise.all(reminders)) console.log(outcome)
await app.close()
console.log('closed')
