import type { Engine } from '../../core/contract/engine.ts'

/** Waits for a new engine to connect, and closes it if it cannot. */
export async function connected(engine: Engine): Promise<Engine> {
  try {
    await engine.whenConnected?.()
    return engine
  } catch (error) {
    await engine.close()
    throw error
  }
}
