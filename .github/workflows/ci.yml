name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      release: { type: boolean, default: false }

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # tests/setup installs packages of Debian 12. With --init, processes that a test kills leave no zombies.
    container: { image: "rust:bookworm", options: --init --shm-size 2g }
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/actions/prepare
        with: { cache: tests }
      - run: .ci/run
      - if: always()
        uses: actions/upload-artifact@v6
        with: { name: test-times, path: target/test-times }

  release:
    if: inputs.release
    strategy:
      fail-fast: false
      matrix:
        part: [slow-tests, full-sizes, long-tests, builds, windows]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: { image: "rust:bookworm", options: --init --shm-size 2g }
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: ./.github/actions/prepare
        with: { cache: tests }
      - run: .ci/release ${{ matrix.part }}

  features:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: ./.github/actions/prepare
        with: { cache: features }
      - run: tests/checks/features

  # Builds the packages on the real systems, and runs the tests of datasets with them.
  systems:
    strategy:
      fail-fast: false
      matrix:
        runner: [windows-2025, macos-15, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    defaults: { run: { shell: bash } }
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - run: .ci/prepare
      - uses: Swatinem/rust-cache@v2
      - run: python3 packaging/build --profile dev
      - run: python3 packaging/try
