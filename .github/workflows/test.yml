name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # As on a newcomer's machine: only Node and npm, and no root.
  first-tier:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - run: npm test

  second-tier:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # Debian 12 is the system on which the tests are developed. In a container, its servers do not start when they are installed.
    container:
      image: node:20-bookworm
      # The tests mount file systems, create namespaces and listen on ::1. `--init` reaps the processes that they orphan.
      options: --privileged --init --shm-size 1g --sysctl net.ipv6.conf.all.disable_ipv6=0
      # Loop devices that are created after the container has started appear only in the host's /dev.
      volumes:
        - /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests take the releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Give the checkout to root, so that git trusts it
        run: chown --recursive root:root .
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - name: Install micromamba, which provides the oldest and the newest Python
        uses: mamba-org/setup-micromamba@v2
      - name: Keep MinIO, which takes minutes to build
        uses: actions/cache@v5
        with:
          path: .cache/minio
          key: minio-${{ hashFiles('scripts/minio.ts') }}
      - name: Keep the emulators of Google's and Azure's stores
        uses: actions/cache@v5
        with:
          path: .cache/emulators
          key: emulators-${{ hashFiles('scripts/emulators.ts') }}
      # A release is made from a tag, and runs every step.
      - run: .ci/run --tier=second ${{ github.ref_type == 'tag' && '--all' || '' }}
