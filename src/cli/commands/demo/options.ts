import {
  type Arguments,
  integerOption,
  parseArguments,
  readPositionals,
  stringOption,
} from '../../common/arguments/arguments.ts'
import { usageError } from '../../common/errors/exit.ts'
import { hasUrl, selectUrl } from '../../common/select-url.ts'
import { DEMO, MAX_PROCESSES, MAX_TASK_MS } from '../../specs/demo.ts'
import type { Scene } from './scene/protocol.ts'

export interface DemoOptions {
  readonly scene: Scene
  readonly processes: number
  readonly taskMs: number
  /** Without one, the demo uses `--redis` or a temporary file. */
  readonly url: string | undefined
  readonly redis: boolean
  readonly json: boolean
  /** Set by `--ui`. */
  readonly uiPort: number | undefined
}

export function readOptions(args: readonly string[], env: NodeJS.ProcessEnv): DemoOptions {
  const parsed = parseArguments(DEMO, args)
  const { try: tryOnce, crash, redis = false, json = false } = parsed.options
  readPositionals(DEMO, parsed, 0)
  const uiPort = readUiPort(parsed)
  if (tryOnce && crash) throw usageError('--try cannot be combined with --crash.')
  const scene = tryOnce ? 'try' : crash ? 'crash' : 'line'
  const processes = integerOption(parsed, 'processes', 1, MAX_PROCESSES) ?? 5
  if (scene === 'crash' && processes < 2) {
    throw usageError('--crash needs at least 2 processes: one to kill and one to take over.')
  }
  const taskMs = integerOption(parsed, 'task-ms', 1, MAX_TASK_MS) ?? 1200
  if (redis && stringOption(parsed, 'url') !== undefined) {
    throw usageError('--redis cannot be combined with --url.')
  }
  const usesUrl = !redis && uiPort === undefined && hasUrl(parsed, env)
  const url = usesUrl ? selectUrl(parsed, env) : undefined
  return { scene, processes, taskMs, url, redis: redis === true, json: json === true, uiPort }
}

function readUiPort(parsed: Arguments): number | undefined {
  if (!parsed.options['ui']) {
    if (parsed.options['port'] !== undefined) throw usageError('--port needs --ui.')
    return undefined
  }
  const other = Object.keys(parsed.options).find((name) => !['ui', 'port', 'json'].includes(name))
  if (other !== undefined) {
    throw usageError(
      `--ui cannot be combined with --${other}. For your own locks, use holdfast ui.`,
    )
  }
  return integerOption(parsed, 'port', 0, 65_535) ?? 0
}
