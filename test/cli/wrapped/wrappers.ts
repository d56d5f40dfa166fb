/** A way to start `./worker`: holdfast's last arguments, and the files that they need. */
export interface Wrapper {
  readonly command: string
  readonly files?: Readonly<Record<string, string>>
  readonly tags?: readonly string[]
}

function script(text: string): Wrapper {
  return { command: '-- ./job', files: { job: `#!/bin/sh\n${text}\n` } }
}

export const NPM_FILES = {
  'package.json': JSON.stringify({ scripts: { start: 'node worker.cjs' } }),
  '.npmrc': 'update-notifier=false\n',
}

const PYTHON = `import multiprocessing, os
if __name__ == '__main__':
    child = multiprocessing.Process(target=os.execv, args=('./worker', ['worker']))
    child.start()
    child.join()
`

export const WRAPPERS = {
  'no wrapper': { command: '-- ./worker' },
  'a shell line': { command: "-c 'cd . && ./worker && true'" },
  'a shell line with timeout': { command: "-c 'timeout 1h ./worker && true'" },
  'a pipe to gzip': { command: "-c './worker | gzip > out.gz'" },
  'a pipe to tee': { command: "-- bash -o pipefail -c './worker 2>&1 | tee copy'" },
  'a script': script('./worker; echo end'),
  'a script with a trap': script("trap 'exit 0' TERM; ./worker & wait"),
  'a script with a daemon': script('setsid ./idle daemon & ./worker; echo end'),
  'a script with nohup': script('nohup ./idle daemon & ./worker; echo end'),
  'a script with a helper': script('until [ -e finish ]; do sleep 0.1; done & ./worker; echo end'),
  'a script under timeout': { ...script('./worker; echo end'), command: '-- timeout 1h ./job' },
  'a nested run': { command: `-c './holdfast run "$HOLDFAST_LOCK:inner" -- ./worker && true'` },
  'npm start': { command: '-- npm start', files: NPM_FILES },
  make: { command: '-- make', files: { Makefile: 'all:\n\t./worker; echo end\n' }, tags: ['make'] },
  xargs: { command: '-- xargs -a items -P 2 ./worker', files: { items: 'one\n' } },
  Python: { command: '-- python3 job.py', files: { 'job.py': PYTHON }, tags: ['python3'] },
  runuser: { command: "-- runuser -u nobody -- sh -c './worker; echo end'", tags: ['root'] },
  su: { command: "-- su nobody -s /bin/sh -c './worker; echo end'", tags: ['root'] },
} satisfies Record<string, Wrapper>
