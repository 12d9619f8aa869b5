name: Nightly

on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    strategy:
      fail-fast: false
      matrix:
        script:
          - rm -f .ci/passed && .ci/release slow-tests
          - tests/long/brokers
          - tests/long/crash-matrix
          - tests/long/epsg-codes check
          - tests/long/filter-cases
          - tests/long/full-sizes
          - tests/long/fuzz-run
          - tests/long/histories 120
          - tests/long/input-tables
          - tests/long/many-regions
          - tests/long/minio
          - tests/long/slow-line
          - tests/long/soak
          - tests/long/sweep-soak
          - tests/checks/platforms
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container: { image: "rust:bookworm", options: --init --shm-size 2g }
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: ./.github/actions/prepare
        with: { cache: tests }
      - run: ${{ matrix.script }}
      - if: failure() && matrix.script == 'tests/long/fuzz-run'
        uses: actions/upload-artifact@v6
        with: { name: fuzz-crashes, path: target/fuzz/runs/*/crashes }

  # These two jobs need Docker, so they run outside a container.
  compose:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - run: tests/long/compose

  redpanda:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: ./.github/actions/prepare
        with: { cache: redpanda }
      - name: Add the package source of PostgreSQL 15, which Ubuntu lacks
        run: sudo /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y
      - run: tests/long/redpanda

  # FUSE, which stands for a network share, needs its device in the container.
  wine:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container: { image: "rust:bookworm", options: "--init --shm-size 2g --device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined" }
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: ./.github/actions/prepare
        with: { cache: tests }
      - run: tests/long/windows
