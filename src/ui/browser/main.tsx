import { render, type VNode } from 'preact'
import { Route, Router, Switch } from 'wouter-preact'
import { useHashLocation } from 'wouter-preact/use-hash-location'
import { Screen } from './components/layout.tsx'
import { nameFrom } from './lib/routes.ts'
import { Blocking } from './pages/blocking.tsx'
import { JobPage } from './pages/job.tsx'
import { Jobs } from './pages/jobs.tsx'
import { Lock } from './pages/lock.tsx'
import { Locks } from './pages/locks.tsx'
import { Overview } from './pages/overview.tsx'
import { Process, Processes } from './pages/processes.tsx'
import { Timeline } from './pages/timeline.tsx'
import { Shell } from './shell.tsx'

/** The key discards the state of one name's page, such as an open dialog, when another opens. */
function named(Page: (props: { name: string }) => VNode) {
  return ({ name }: { name: string }): VNode => <Page key={name} name={nameFrom(name)} />
}

/** The router would take the query of `useQuery` for a part of the path. */
const usePath: typeof useHashLocation = () => {
  const [path, navigate] = useHashLocation()
  return [path.replace(/\?.*/, ''), navigate]
}

render(
  <Router hook={usePath}>
    <Shell>
      <Switch>
        <Route path="/" component={Overview} />
        <Route path="/locks" component={Locks} />
        <Route path="/locks/:name">{named(Lock)}</Route>
        <Route path="/blocking" component={Blocking} />
        <Route path="/processes" component={Processes} />
        <Route path="/processes/:name">{named(Process)}</Route>
        <Route path="/timeline" component={Timeline} />
        <Route path="/jobs" component={Jobs} />
        <Route path="/jobs/:name">{named(JobPage)}</Route>
        <Route>
          <Screen title="Page not found">
            <a href="#/">Go to the overview</a>
          </Screen>
        </Route>
      </Switch>
    </Shell>
  </Router>,
  document.body,
)
