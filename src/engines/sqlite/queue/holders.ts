import type { Row, Tuple } from '../driver/binding.ts'
import type { Transaction } from '../storage/transaction.ts'

export interface Holder {
  readonly identity: string
  processId: number
  readonly permits: number
  expiresUs: number
  fence: number
  readonly grantedUs: number
  readonly minHoldUs: number
  readonly lockDelayUs: number
  /** Owner info in its stored form; see `encodeOwnerInfo`. */
  readonly about: string
}

/** The holders of one lock, valid for one transaction. */
export interface Holders {
  find(identity: string): Holder | undefined
  /** In grant order, oldest first. */
  all(): readonly Holder[]
  first(): Holder | undefined
  add(holder: Holder): void
  /** Stores a holder's changed fields. */
  update(holder: Holder): void
  remove(identity: string): Holder | undefined
  removeExpired(): readonly Holder[]
  /** Makes all leases of a process expire now. */
  expireProcess(processId: number): void
}

/** When the permits become free if the lease expires without a release. */
export function cooldownEndUs(holder: Holder): number {
  return Math.max(holder.expiresUs + holder.lockDelayUs, holder.grantedUs + holder.minHoldUs)
}

/** The holder of a lock of capacity 1, stored in the `lock` row. */
export class InlineHolder implements Holders {
  readonly #tx: Transaction
  #holder: Holder | undefined

  /** The holder's columns start at `offset`. Its fencing token is the lock's. */
  constructor(tx: Transaction, row: Tuple, offset: number, fence: number) {
    this.#tx = tx
    if (row[offset] === '') return
    this.#holder = {
      identity: row[offset] as string,
      processId: row[offset + 1] as number,
      permits: 1,
      expiresUs: row[offset + 2] as number,
      fence,
      grantedUs: row[offset + 3] as number,
      minHoldUs: row[offset + 4] as number,
      lockDelayUs: row[offset + 5] as number,
      about: row[offset + 6] as string,
    }
  }

  first(): Holder | undefined {
    return this.#holder
  }

  find(identity: string): Holder | undefined {
    return this.#holder?.identity === identity ? this.#holder : undefined
  }

  all(): readonly Holder[] {
    return this.#holder === undefined ? [] : [this.#holder]
  }

  add(holder: Holder): void {
    this.#holder = holder
  }

  update(): void {
    // `LockRow.save` writes the holder.
  }

  remove(identity: string): Holder | undefined {
    const holder = this.find(identity)
    if (holder !== undefined) this.#holder = undefined
    return holder
  }

  removeExpired(): readonly Holder[] {
    const holder = this.#holder
    if (holder === undefined || holder.expiresUs > this.#tx.nowUs) return []
    this.#holder = undefined
    return [holder]
  }

  expireProcess(processId: number): void {
    const holder = this.#holder
    if (holder?.processId === processId) {
      holder.expiresUs = Math.min(holder.expiresUs, this.#tx.nowUs)
    }
  }
}

/** The holders of any other lock, stored in the `holder` table. */
export class HolderTable implements Holders {
  readonly #tx: Transaction
  readonly #lockId: number

  constructor(tx: Transaction, lockId: number) {
    this.#tx = tx
    this.#lockId = lockId
  }

  find(identity: string): Holder | undefined {
    return readHolder(this.#tx.sql.holder.get(this.#lockId, identity))
  }

  all(): readonly Holder[] {
    return this.#tx.sql.holders.all(this.#lockId).map((row) => readHolder(row))
  }

  first(): Holder | undefined {
    return readHolder(this.#tx.sql.firstHolder.get(this.#lockId))
  }

  add(holder: Holder): void {
    this.#tx.sql.addHolder.run(
      this.#lockId,
      holder.identity,
      holder.processId,
      holder.permits,
      holder.expiresUs,
      holder.fence,
      holder.grantedUs,
      holder.minHoldUs,
      holder.lockDelayUs,
      holder.about,
    )
  }

  update({ expiresUs, processId, fence, identity }: Holder): void {
    this.#tx.sql.renewHolder.run(expiresUs, processId, fence, this.#lockId, identity)
  }

  remove(identity: string): Holder | undefined {
    return readHolder(this.#tx.sql.dropHolder.get(this.#lockId, identity))
  }

  removeExpired(): readonly Holder[] {
    return this.#tx.sql.dropExpiredHolders
      .all(this.#lockId, this.#tx.nowUs)
      .map((row) => readHolder(row))
  }

  expireProcess(processId: number): void {
    this.#tx.sql.expireHoldersOfProcess.run(this.#tx.nowUs, this.#lockId, processId)
  }
}

function readHolder(row: Row): Holder
function readHolder(row: Row | undefined): Holder | undefined
function readHolder(row: Row | undefined): Holder | undefined {
  if (row === undefined) return undefined
  return {
    identity: row['identity'] as string,
    processId: row['process'] as number,
    permits: row['permits'] as number,
    expiresUs: row['ends_us'] as number,
    fence: row['fence'] as number,
    grantedUs: row['granted_us'] as number,
    minHoldUs: row['min_hold_us'] as number,
    lockDelayUs: row['lock_delay_us'] as number,
    about: row['about'] as string,
  }
}
