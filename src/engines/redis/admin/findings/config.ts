import type { Finding } from '../../../../core/contract/finding.ts'
import { type Info, numberField } from './info.ts'

/** Parameters to read with CONFIG GET, because INFO omits them. */
export const CONFIG_PARAMETERS = ['appendfsync', 'save', 'min-replicas-to-write'] as const

export function configFindings(config: Info, info: Info): Finding[] {
  const findings = [checkPersistence(config, info), checkMinReplicas(config, info)]
  return findings.filter((finding) => finding !== undefined)
}

function checkPersistence(config: Info, info: Info): Finding | undefined {
  if (info.get('aof_enabled') === '1') return checkFsync(config)
  const points = config.get('save') ?? ''
  return {
    code: 'persistence',
    severity: 'warning',
    seen: `appendonly is no, save is ${points === '' ? 'empty' : `"${points}"`}.`,
    endangers:
      'A server restart loses ' +
      (points === '' ? 'every lock' : 'the locks acquired since the last save') +
      ': a second holder may start before the first detects the loss.',
    advice:
      'Set appendonly to yes and appendfsync to always, or keep the ' +
      'server down until the longest TTL has passed.',
  }
}

function checkFsync(config: Info): Finding | undefined {
  const policy = config.get('appendfsync')
  if (policy === 'always') return undefined
  return {
    code: 'appendfsync',
    severity: policy === 'no' ? 'warning' : 'note',
    seen: `appendfsync is ${policy}.`,
    endangers:
      'A machine crash loses the locks acquired in the last ' +
      `${policy === 'no' ? 'half minute' : 'second'}: a second holder may start before the ` +
      'first detects the loss.',
    advice: 'Set appendfsync to always if that is not acceptable.',
  }
}

function checkMinReplicas(config: Info, info: Info): Finding | undefined {
  const required = numberField(config, 'min-replicas-to-write')
  const good = numberField(info, 'min_slaves_good_slaves')
  if (good >= required || info.get('role') !== 'master') return undefined
  return {
    code: 'too-few-replicas',
    severity: 'danger',
    seen: `min-replicas-to-write is ${required}, and ${good} replicas are in sync.`,
    endangers: 'The server rejects every write: no lock can be acquired or renewed.',
    advice: 'Restore the replicas, or lower min-replicas-to-write.',
  }
}
