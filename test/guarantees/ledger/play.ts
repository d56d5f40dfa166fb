/** Plays the incidents of a story, as its tenants and its operator would. */
import { Application, type Trace } from './application.ts'
import { type Book, FAMILY, jobOf } from './book.ts'
import type { Library } from './library.ts'
import { EPOCH, type Incident, lastTickOf, MINUTE, SECOND, type Story, scaleOf } from './story.ts'

type Of<Kind> = Extract<Incident, { kind: Kind }>

export async function play(library: Library, story: Story, trace?: Trace): Promise<Book> {
  const app = new Application(library, story, trace)
  const { clock, book } = app
  startWorkers(app)
  const incidents = story.incidents.map(async (incident) => {
    await app.sleep(incident.at - app.now)
    app.log(JSON.stringify(incident))
    await perform(app, incident)
  })
  // An edited row can have twice the period, and its last tick may wait for most of that.
  const end = lastTickOf(story) + Math.max(2 * story.periodMs, MINUTE)
  for (let at = scaleOf(story); at <= end; at += scaleOf(story)) {
    // Just before a tick, whose success would clear a problem, and at most once a minute.
    await clock.advance(at - SECOND / 2 - app.now)
    await readStatus(app)
  }
  await Promise.all(incidents)
  await app.close()
  return book
}

async function readStatus(app: Application): Promise<void> {
  const { problems } = await app.operator.status()
  app.book.statuses.push({ at: app.now, names: problems.flatMap(({ names }) => names) })
  app.log(`status: ${problems.map(({ type, names }) => `${type} ${names.join()}`).join(', ')}`)
}

async function perform(app: Application, incident: Incident): Promise<void> {
  switch (incident.kind) {
    case 'deploy':
      return await deploy(app, incident)
    case 'addJob':
      return void app.newJobs.push(incident.job)
    case 'send':
      return await send(app, incident)
    case 'defer':
      return await defer(app, incident.ms)
    case 'outage':
      return await outage(app, incident)
    case 'hide':
      return await hide(app, incident)
    case 'breakList':
      return void app.book.listOutages.push({ from: incident.at, to: incident.at + incident.ms })
    // `list` reads these three from the story. Like a success, a cancellation clears a problem.
    case 'leave':
      return await readStatus(app)
    case 'signUp':
    case 'edit':
  }
}

function startWorkers(app: Application): void {
  for (let count = 0; count < app.story.workers; count++) app.startWorker()
}

async function deploy(app: Application, { downMs = 0, kills = false } = {}): Promise<void> {
  if (downMs > 0) for (const each of app.running) app.stopWorker(each, kills)
  await app.sleep(downMs)
  const old = app.running
  startWorkers(app)
  await app.sleep(5 * SECOND)
  for (const each of old) app.stopWorker(each, kills)
}

async function send(app: Application, { ids }: Of<'send'>): Promise<void> {
  for (const id of ids) {
    const at = app.now
    if (app.tenants[id]!.isAway(at)) continue
    const { status } = await app.operator.runJob(jobOf(id), { timeoutMs: 0 })
    if (status !== 'unknown') app.book.requests.push({ id, at })
  }
}

async function setDeferred(app: Application, isDeferred: boolean): Promise<void> {
  await (isDeferred ? app.operator.deferFamily(FAMILY) : app.operator.resumeFamily(FAMILY))
  const open = app.book.deferrals.find(({ to }) => to === Infinity)
  // Even a resumption that changes nothing restarts the time until a missing row is off.
  if (!open) app.book.deferrals.push({ from: app.now, to: isDeferred ? Infinity : app.now })
  else if (!isDeferred) open.to = app.now
  app.log(isDeferred ? 'deferred' : 'resumed')
}

async function defer(app: Application, ms: number): Promise<void> {
  await setDeferred(app, true)
  await app.sleep(ms)
  await setDeferred(app, false)
}

/** The runbook is the guide's: defer, rerun when the service is back, and resume. */
async function outage(app: Application, { at, ms, response }: Of<'outage'>): Promise<void> {
  app.outages.push({ from: at, to: at + ms })
  if (response === 'none') return
  await app.sleep(ms / 2)
  if (response === 'runbook') await setDeferred(app, true)
  await app.sleep(ms / 2)
  app.book.reruns.push({ at: app.now, since: at })
  const result = await app.operator.retryFamily(FAMILY, { since: new Date(EPOCH + at) })
  app.log(`retryFamily: ${JSON.stringify(result)}`)
  if (response === 'runbook') await setDeferred(app, false)
}

async function hide(app: Application, { ids, ms, repair }: Of<'hide'>): Promise<void> {
  const filter = { ids, until: Infinity }
  app.filters.add(filter)
  await deploy(app)
  await app.sleep(ms)
  app.filters.delete(filter)
  app.log(`the hidden rows return (${repair})`)
  if (repair === 'rollback') return await deploy(app)
  filter.until = app.now + SECOND
  if (repair === 'deferred') await defer(app, 40 * SECOND)
}
