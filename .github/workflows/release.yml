name: Release

on:
  push:
    tags: ["v*"]
  # A rehearsal: it builds and tries all files, and drafts no release.
  workflow_dispatch:

permissions:
  contents: read

env:
  TAG: ${{ github.ref_name }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      # The container image is made from this system.
      image: rust:1.100-bookworm
      # mmdebstrap and buildah mount file systems.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          # With the tag for Go.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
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
      - run: make setup-runner
      - run: make release-notes
        if: github.event_name == 'push'
      - run: make dist
      - uses: actions/upload-artifact@v4
        with:
          name: dist-x86_64
          path: target/dist
          if-no-files-found: error

  arm:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 300
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make setup-runner dist-linux
      - uses: actions/upload-artifact@v4
        with:
          name: dist-aarch64
          path: |
            target/package/*-aarch64*
            target/package/*_arm64.deb
          if-no-files-found: error

  # A job of its own, so that no build script runs with a token that can write.
  draft:
    needs: [build, arm]
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          pattern: dist-*
          merge-multiple: true
          path: target/dist
      - run: make release-draft
        env:
          GH_TOKEN: ${{ github.token }}
