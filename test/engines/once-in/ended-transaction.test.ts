// @module-tag postgresql
// @module-tag mysql
// @module-tag mariadb
import { expect, it } from 'vitest'
import { DECLINED, debit, describeDatabases } from './support.ts'

describeDatabases(({ onceIn, openShop }) => {
  it('fails a finished call if a parallel one loses their transaction', async () => {
    const { transaction, ledger } = await openShop()
    // MySQL does the same to the victim of a deadlock.
    const lose = async (tx: Parameters<typeof onceIn>[0]) => {
      await tx.query('ROLLBACK')
      throw DECLINED
    }
    const outcomes = await transaction((tx) =>
      Promise.allSettled([onceIn(tx, 'a', debit('a')), onceIn(tx, 'b', lose)]),
    )
    expect(await ledger()).toEqual([])
    expect(outcomes).toEqual(Array(2).fill({ status: 'rejected', reason: DECLINED }))
  })
})
