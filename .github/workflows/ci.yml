name: CI

on:
  push:
    branches: [main]
  pull_request:
  # These two start a full run, and try the latest Node.js, npm and clients. Releases of those, and
  # advisories for the bundled libraries, appear without a commit.
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:
  workflow_call:
    inputs:
      full:
        type: boolean
        default: false

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        command: >-
          ${{ fromJSON(inputs.full && '[".ci/run --full"]'
          || (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch')
          && '[".ci/run --full", ".ci/run --latest"]'
          || '[".ci/run"]') }}
    runs-on: ubuntu-latest
    # On two cores, the full run takes about two hours, and the ordinary one up to 45 minutes.
    timeout-minutes: ${{ matrix.command == '.ci/run --full' && 240 || 120 }}
    container:
      # Some of the test servers are available only from Debian's archives.
      image: node:26-bookworm
      # The tests kill process trees, mount file systems and create namespaces.
      options: --init --privileged --shm-size=1g
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          # The compatibility tests build released versions from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Let git use a checkout that belongs to the runner's user
        run: git config --system --add safe.directory '*'
      - name: Install micromamba, which provides MySQL and MongoDB
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          generate-run-shell: false
      - name: Draw a new seed for the weekly run
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: echo "HOLDFAST_SEED=$(shuf -i 1-1000000000 -n 1)" >>"$GITHUB_ENV"
      - run: ${{ matrix.command }}

  # The README's commands on the oldest supported Node.js, without root or the git history.
  readme:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    defaults:
      run:
        working-directory: path with spaces
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          path: path with spaces
          persist-credentials: false
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - run: npm run demo
      - run: npm test

  smoke:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - run: npm ci
      - run: npm run build
      - name: Run the platform tests
        run: node --test "test/platforms/*.test.ts"
      - name: Run the unit tests of the core and the scheduler
        run: npx vitest run src/core src/schedule
