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
      - run: .ci/run ${{ inputs.release && '--release' || '' }}

  features:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: ./.github/actions/prepare
        with: { cache: features }
      - run: tests/checks/features
