import type { Finding } from '../kit/index.ts'

/** A member in the configuration of a replica set. */
export interface Member {
  readonly votes?: number
  readonly arbiterOnly?: boolean
  readonly secondaryDelaySecs?: number
}

/** Reports a replica set whose majority writes stall while one member is down. */
export function majorityFindings(members: readonly Member[]): Finding[] {
  const voters = members.filter(({ votes }) => votes !== 0)
  // A set with one voter is a deliberate single server, which promises no failover.
  if (voters.length <= 1) return []
  // A delayed member counts towards the size of the majority, but acknowledges too late.
  const undelayed = voters.filter((voter) => !voter.arbiterOnly && !voter.secondaryDelaySecs)
  if (undelayed.length - 1 > voters.length / 2) return []
  const risk = {
    severity: 'warning',
    seen:
      `The replica set has ${voters.length} voting members, and needs every one that stores ` +
      `data without a delay (${undelayed.length}).`,
    endangers: 'While one of those is down, majority writes stall and every lease expires.',
  } as const
  if (voters.some(({ arbiterOnly }) => arbiterOnly)) {
    const advice =
      'Use holdfast doctor --accept arbiter to tolerate that outage, or store the locks on a ' +
      "replica set without arbiters. Replacing this set's arbiters can make the application's " +
      'writes wait for a majority too.'
    return [{ code: 'arbiter', ...risk, advice }]
  }
  const advice =
    'Use holdfast doctor --accept too-few-replicas to tolerate that outage, or store the locks ' +
    'on a replica set with three voting members, none of them delayed. Changing the members of ' +
    "this set also affects the application's writes."
  return [{ code: 'too-few-replicas', ...risk, advice }]
}
