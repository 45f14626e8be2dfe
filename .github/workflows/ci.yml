# Runs the gate, .ci/run, on Debian 12, divided into four jobs. A fifth tries fresh seeds every night.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # Debian's updates can break a commit that passed, and fresh seeds find rare faults.
  schedule:
    - cron: '17 3 * * *'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  tests:
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command: [run short, run slow 1/3, run slow 2/3, run slow 3/3, fresh-seeds]
        is_change: ["${{ github.event_name == 'push' || github.event_name == 'pull_request' }}"]
        # A change is judged only by seeds that repeat.
        exclude:
          - command: fresh-seeds
            is_change: true
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: debian:12
      # The tests mount file systems, create namespaces and keep their data in /dev/shm. --init
      # collects the daemons that outlive their parents. Only the host's control groups can limit
      # a node's memory.
      options: --privileged --init --cgroupns host --shm-size 8g
    steps:
      - name: Install what the checkout and the gate start with
        run: |
          apt-get update -q
          apt-get install -qy --no-install-recommends bzip2 ca-certificates curl git make
      - uses: actions/checkout@v4
        with:
          # The tests build the latest release from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Let git use a checkout that belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Run the tests
        run: .ci/${{ matrix.command }}
      - name: Keep the logs of failures
        if: failure() || cancelled()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ strategy.job-index }}-${{ github.run_attempt }}
          path: |
            build/*.log
            build/test-logs
