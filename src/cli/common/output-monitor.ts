import { fstatSync } from 'node:fs'

const POLL_INTERVAL_MS = 500

/** Each poll blocks the event loop for this long. With 0 it would not check the descriptor. */
const POLL_TIMEOUT_NS = 2_000_000n

/**
 * Detects that the program reading stdout, such as `head`, has exited. A pipe reports that only on
 * a write, so this class also polls while there is nothing to write.
 */
export class OutputMonitor {
  readonly #controller = new AbortController()
  readonly #timer: NodeJS.Timeout | undefined

  constructor(stdout: NodeJS.WritableStream & { readonly fd?: number }) {
    stdout.on('error', () => this.#controller.abort())
    const { fd } = stdout
    if (fd === undefined || !isPipe(fd)) return
    let probe: Promise<() => boolean> | undefined
    this.#timer = setInterval(() => {
      // Created lazily, so that short commands never load WASI.
      probe ??= createProbe(fd)
      probe.then((isClosed) => isClosed() && this.#controller.abort()).catch(() => this.close())
    }, POLL_INTERVAL_MS)
    this.#timer.unref()
  }

  /** Aborts when stdout is closed by its reader, or a write fails. */
  get signal(): AbortSignal {
    return this.#controller.signal
  }

  close(): void {
    clearInterval(this.#timer)
  }
}

function isPipe(fd: number): boolean {
  if (process.platform === 'win32') return false
  try {
    // Without `bigint`, Node leaves the result in a buffer that its module loader also reads. The
    // loader would then mistake a path for a pipe, and stop resolving its symlinks.
    const stat = fstatSync(fd, { bigint: true })
    return stat.isFIFO() || stat.isSocket()
  } catch {
    return false
  }
}

/** A WebAssembly module that re-exports WASI's `poll_oneoff`, Node's only access to poll(2). */
const POLL_MODULE = Buffer.from(
  [
    '0061736d01000000',
    // Type and import sections: (i32, i32, i32, i32) -> i32.
    '010901 60047f7f7f7f017f',
    `0226 01 16${hex('wasi_snapshot_preview1')} 0b${hex('poll_oneoff')} 0000`,
    // Memory section (one page) and export section.
    '0503 010001',
    `0711 02 06${hex('memory')} 0200 04${hex('poll')} 0000`,
  ]
    .join('')
    .replaceAll(' ', ''),
  'hex',
)

function hex(text: string): string {
  return Buffer.from(text).toString('hex')
}

/** The part of the WebAssembly API used here, which @types/node does not declare. */
interface Wasm {
  instantiate(
    module: Uint8Array,
    imports: object,
  ): Promise<{ readonly instance: { readonly exports: Exports } }>
}

interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer }
  readonly poll: (subscriptions: number, events: number, length: number, count: number) => number
}

const EVENT_FD_READ = 1
const EVENTS_OFFSET = 256
const COUNT_OFFSET = 512

/** Creates a function that checks whether the other end of a pipe or socket is closed. */
async function createProbe(fd: number): Promise<() => boolean> {
  const { WASI } = await import('node:wasi')
  const { WebAssembly } = globalThis as unknown as { readonly WebAssembly: Wasm }
  const wasi = new WASI({ version: 'preview1', stdout: fd })
  const { instance } = await WebAssembly.instantiate(POLL_MODULE, {
    wasi_snapshot_preview1: wasi.wasiImport,
  })
  wasi.initialize(instance)
  const { memory, poll } = instance.exports
  return () => {
    const view = new DataView(memory.buffer)
    new Uint8Array(memory.buffer).fill(0, 0, COUNT_OFFSET + 4)
    // Two 48-byte subscriptions: stdout becoming readable, which includes closing, and a timeout.
    view.setUint8(8, EVENT_FD_READ)
    view.setUint32(16, 1, true)
    view.setBigUint64(48, 1n, true)
    view.setUint32(48 + 16, 1, true)
    view.setBigUint64(48 + 24, POLL_TIMEOUT_NS, true)
    if (poll(0, EVENTS_OFFSET, 2, COUNT_OFFSET) !== 0) throw new Error('poll_oneoff failed')
    const length = view.getUint32(COUNT_OFFSET, true)
    const events = Array.from({ length }, (_, index) => EVENTS_OFFSET + index * 32)
    // A closed pipe reports an error, and a closed socket sets the hangup flag. Any other event
    // means that the peer sent data.
    return events.some((offset) => {
      const isOutput = view.getBigUint64(offset, true) === 0n
      return (
        isOutput &&
        (view.getUint16(offset + 8, true) !== 0 || view.getUint16(offset + 24, true) === 1)
      )
    })
  }
}
