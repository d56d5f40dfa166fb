/** "A long backlog" in docs/internals/fault-campaign.md states each of them. */
type Invariant =
  | 'accounted'
  | 'true reason'
  | 'survives loss'
  | 'edit kept'
  | 'doubtful tick'
  | 'once'
  | 'listed after'
  | 'recent row'
  | 'list outage'
  | 'slots logged'
  | 'slots blamed'

export interface Violation {
  readonly invariant: Invariant
  /** The job, if it concerns one. */
  readonly id?: string
  readonly message: string
}
