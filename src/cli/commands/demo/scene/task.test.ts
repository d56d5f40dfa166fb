import { afterEach, describe, expect, it } from 'vitest'
import { connect, type Holdfast } from '../../../../index.ts'
import type { SceneConfig, WorkerMessage } from './protocol.ts'
import { runTask, type TaskContext } from './task.ts'

const open: Holdfast[] = []

async function holdfast(): Promise<Holdfast> {
  const one = await connect('memory:')
  open.push(one)
  return one
}

afterEach(async () => {
  await Promise.all(open.splice(0).map((one) => one.close()))
})

const config: SceneConfig = {
  backend: { url: 'memory:', engine: 'memory', description: 'memory' },
  lock: 'demo:test',
  processes: 2,
  scene: 'line',
  taskMs: 20,
  ttlMs: 60_000,
  timeoutMs: 60_000,
}

class TestContext implements TaskContext {
  readonly messages: WorkerMessage[] = []
  readonly #stop = new AbortController()
  readonly name = 'P1'
  readonly signal: AbortSignal = this.#stop.signal
  resumed: Promise<void> = Promise.resolve()
  onMessage: (message: WorkerMessage) => void = () => {}

  get types(): string[] {
    return this.messages.map(({ type }) => type).filter((type) => type !== 'executes')
  }

  readonly report = (message: WorkerMessage): void => {
    this.messages.push(message)
    this.onMessage(message)
  }

  halt(): void {
    this.#stop.abort(new Error('halt'))
  }
}

const turn = ['tries', 'acquires', 'completes', 'releases', 'released']

describe('runTask', () => {
  it('acquires, executes, completes and releases', async () => {
    const context = new TestContext()
    await runTask(await holdfast(), config, context)
    expect(context.types).toEqual(turn)
    const steps = context.messages.flatMap((message) =>
      message.type === 'executes' ? message.progress : [],
    )
    expect(steps.at(0)).toBeLessThan(1)
    expect(steps.at(-1)).toBe(1)
  })

  it('waits in the queue and reports its position', async () => {
    const locks = await holdfast()
    const [first, second] = [new TestContext(), new TestContext()]
    await Promise.all([runTask(locks, config, first), runTask(locks, config, second)])
    expect(second.messages).toContainEqual(expect.objectContaining({ type: 'waits', ahead: 0 }))
    expect(second.types.filter((type) => type !== 'waits')).toEqual(turn)
  })

  it('tries once in the try scene, and reports the holder', async () => {
    const locks = await holdfast()
    const [first, second] = [new TestContext(), new TestContext()]
    const once: SceneConfig = { ...config, scene: 'try' }
    let resume = (): void => {}
    first.resumed = new Promise((resolve) => {
      resume = resolve
    })
    second.onMessage = ({ type }) => {
      if (type === 'refused') resume()
    }
    await Promise.all([runTask(locks, once, first), runTask(locks, once, second)])
    expect(first.types).toEqual(turn)
    const value = first.messages.flatMap((message) =>
      message.type === 'acquires' ? message.value : [],
    )[0]
    expect(second.types).toEqual(['tries', 'refused'])
    expect(second.messages.at(-1)).toMatchObject({ holder: value })
  })

  it('writes with its fencing token during the task in the crash scene', async () => {
    const context = new TestContext()
    await runTask(await holdfast(), { ...config, scene: 'crash' }, context)
    expect(context.types).toEqual(['tries', 'acquires', 'writes', ...turn.slice(2)])
  })

  it('releases the lock or leaves the queue when it is stopped', async () => {
    const locks = await holdfast()
    const [first, second] = [new TestContext(), new TestContext()]
    const long = { ...config, taskMs: 60_000 }
    first.onMessage = ({ type }) => {
      if (type === 'acquires') void runTask(locks, long, second)
    }
    second.onMessage = ({ type }) => {
      if (type !== 'waits') return
      second.halt()
      first.halt()
    }
    await runTask(locks, long, first)
    // Both share one Holdfast, so the first also receives the second's queue event.
    expect(first.types).toEqual(['tries', 'acquires', 'waits', 'releases', 'released'])
    expect(second.types).toEqual(['tries', 'waits'])
    expect(await locks.inspect(config.lock)).toBeNull()
  })

  it('reports an acquisition timeout', async () => {
    const locks = await holdfast()
    const lease = await locks.mutex(config.lock).acquire()
    const context = new TestContext()
    await runTask(locks, { ...config, timeoutMs: 10 }, context)
    expect(context.messages.at(-1)).toMatchObject({
      type: 'fails',
      message: expect.stringContaining('not granted within 10 ms'),
    })
    await lease.release()
  })

  it('reports a lost lease', async () => {
    const locks = await holdfast()
    const context = new TestContext()
    context.onMessage = ({ type }) => {
      if (type === 'executes') void locks.close()
    }
    await runTask(locks, { ...config, taskMs: 60_000 }, context)
    expect(context.types).toEqual(['tries', 'acquires', 'loses'])
  })
})
