import { Lease } from '../lease/lease.ts'

/** The lease of an elected leader. */
export class Leadership extends Lease {
  /** Steps down, so that the next candidate can lead. See `Lease.release`. */
  resign(): Promise<boolean>
  resign(...unused: readonly unknown[]): Promise<boolean> {
    this.warnReleaseOptions(unused[0])
    return this.release()
  }
}
