name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: rust:1.100-bookworm
      # Tests mount disks and make network namespaces. An init process reaps the nodes that they kill.
      options: --privileged --init --shm-size 1g
    steps:
      - uses: actions/checkout@v5
        with:
          # The newest release is built from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-go@v6
        with:
          go-version-file: client/go/go.mod
          cache: false
      # Before the cache, which needs its zstd.
      - run: make setup-runner
      - uses: actions/cache@v4
        with:
          # RocksDB, the newest release and the tools. The target directory is too large.
          path: |
            ~/.cache/proofline/*
            !~/.cache/proofline/target*
          key: ci-${{ hashFiles('Cargo.lock', '.ci/*') }}
          restore-keys: ci-
      - run: .ci/run
        env:
          CARGO_INCREMENTAL: 0
