# Runs the gate, .ci/run, on Debian 12.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # Debian's updates can break a commit that passed.
  schedule:
    - cron: '17 3 * * 1'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: debian:12
      # The tests mount file systems, create namespaces and keep their data in /dev/shm. --init
      # collects the daemons that outlive their parents.
      options: --privileged --init --shm-size 8g
    steps:
      - name: Install what the checkout and the gate start with
        run: |
          apt-get update -q
          apt-get install -qy --no-install-recommends bzip2 ca-certificates curl git make
      - uses: actions/checkout@v4
        with:
          # The tests build the earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Let git use a checkout that belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Run the gate
        run: .ci/run
