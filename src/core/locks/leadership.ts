import { Lease } from '../lease/lease.ts'

/** The lease of the candidate that leads. */
export class Leadership extends Lease {
  /** Ends the leadership; the next candidate leads at once. See `Lease.release`. */
  resign(): Promise<boolean>
  resign(...unused: readonly unknown[]): Promise<boolean> {
    this.warnOfOptions(unused[0])
    return this.release()
  }
}
