import { type Faults, fault } from '../fault.ts'

export const faults: Faults = {
  'sessions-killed': fault({ needs: ['mysql'], weight: 2 }, async ({ mysql }) => {
    const server = mysql()
    const sessions = await server.query<{ id: number }>(
      "SELECT id AS id FROM information_schema.processlist WHERE user = 'holdfast'",
    )
    // A session can end at any time.
    await Promise.allSettled(sessions.map(({ id }) => server.query('KILL ?', [id])))
  }),

  /** Backup tools take this lock, which blocks every write and commit. */
  'global-read-lock': fault({ needs: ['mysql'], uses: ['settings'] }, ({ mysql, random }) =>
    mysql().query('SET lock_wait_timeout = 10; FLUSH TABLES WITH READ LOCK; DO SLEEP(?)', [
      random.integer(1, 6),
    ]),
  ),
}
