import { setTimeout as work } from 'node:timers/promises'
import { Inject, Injectable, ServiceUnavailableException } from '@nestjs/common'
import type { Holdfast } from 'holdfast'
import { HOLDFAST, Locked } from 'holdfast/nestjs'

@Injectable()
export class InvoicesService {
  constructor(@Inject(HOLDFAST) private readonly holdfast: Holdfast) {}

  /** Sends a month's invoices, unless another call in any process is already sending them. */
  async send(month: string): Promise<string> {
    const options = { maxHoldMs: 4 * 3_600_000 }
    const mutex = this.holdfast.mutex(`invoices:${month}`, options)
    const outcome = await mutex.tryRun(
      async (lease) => {
        await work(300, undefined, { signal: lease.signal })
        return `sent, fence ${lease.fence}`
      },
      { timeoutMs: 0 }, // Do not keep the client waiting during a recovery pause.
    )
    if (outcome.ran) return outcome.value
    if (outcome.reason === 'held') return 'already in progress'
    throw new ServiceUnavailableException('Locks are recovering after a failover. Try again.')
  }

  /** The decorator waits for the lock and holds it during the call. */
  @Locked((month: string) => `reminders:${month}`, { timeoutMs: 5000 })
  async remind(month: string): Promise<string> {
    this.reminding += 1
    await work(50)
    const most = this.reminding
    this.reminding -= 1
    return `reminded of ${month}, ${most} at a time`
  }

  private reminding = 0
}
