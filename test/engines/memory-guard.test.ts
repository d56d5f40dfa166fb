import { randomUUID } from 'node:crypto'
import { connect, LeaseLostError } from 'holdfast'
import { guard as mysql } from 'holdfast/mysql'
import { guard as postgres } from 'holdfast/postgres'
import { describe, expect, it, onTestFinished, vi } from 'vitest'

const open = () => connect('memory:', { namespace: randomUUID() })

describe.each(Object.entries({ postgres, mysql }))('guard of %s, on memory:', (_, guard) => {
  const transaction = { query: vi.fn(), beginTransaction: vi.fn() }

  it('accepts a held lease and any stub, and sends nothing', async () => {
    await using holdfast = await open()
    await holdfast.mutex('a').run((lease) => guard(lease, transaction))
    await holdfast.all(['a', 'b']).run((lease) => guard(lease, {} as never))
    expect(await holdfast.once('c', (lease) => guard(lease, transaction).then(() => 1))).toBe(1)
    expect(transaction.query).not.toHaveBeenCalled()
  })

  it('rejects a lease that has ended', async () => {
    await using holdfast = await open()
    const [one, several] = [
      await holdfast.mutex('a').acquire(),
      await holdfast.all(['b', 'c']).acquire(),
    ]
    await holdfast.forceRelease('a')
    await holdfast.forceRelease('c')
    await expect(guard(one, transaction)).rejects.toBeInstanceOf(LeaseLostError)
    await expect(guard(several, transaction)).rejects.toBeInstanceOf(LeaseLostError)
  })

  it('refuses the lease in production, where it would protect nothing', async () => {
    await using holdfast = await open()
    vi.stubEnv('NODE_ENV', 'production')
    onTestFinished(() => void vi.unstubAllEnvs())
    const call = holdfast.mutex('a').run((lease) => guard(lease, transaction))
    await expect(call).rejects.toThrow(TypeError)
    await expect(call).rejects.toThrow(/lock "a" uses the memory engine.*NODE_ENV/)
  })
})
