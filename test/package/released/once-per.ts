import type { Lease, Mutex } from 'holdfast'

/** What the versions up to 0.12.0 export in addition. */
export interface WithOncePer {
  oncePer<T>(
    this: void,
    mutex: Mutex,
    periodMs: number,
    job: (lease: Lease) => T | PromiseLike<T>,
    options?: { history?: boolean },
  ): Promise<{ ran: boolean }>
}
