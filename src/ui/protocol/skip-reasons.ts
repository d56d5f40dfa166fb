/** The UI cannot import the core, so a test checks that every skip reason has a text. */
export const SKIP_TEXTS: ReadonlyMap<string, string> = new Map([
  ['missed', 'It waited too long for a process, a retry, other work or the end of a deferral'],
  ['overlap', 'An earlier run was in progress'],
  ['changed', 'The schedule changed'],
  ['once-per', 'oncePer ran the job instead'],
  ['paused', 'The job was paused'],
  ['late', 'Its start deadline had passed'],
])
