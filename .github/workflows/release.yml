# A tag publishes a release. A start by hand runs the checks and builds the packages, and publishes nothing.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  IMAGE: ${{ vars.IMAGE }}

jobs:
  ci:
    uses: ./.github/workflows/ci.yml
    with: { release: true }

  advisories:
    uses: ./.github/workflows/advisories.yml

  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0, persist-credentials: false }
      - if: github.event_name == 'push'
        run: packaging/release check "$GITHUB_REF_NAME"

  # What is published is built without a cache.
  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, windows-2025, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    defaults: { run: { shell: bash } }
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - run: .ci/prepare
      - run: python3 packaging/build
      - run: python3 packaging/try
      - uses: actions/upload-artifact@v6
        with: { name: "wheel-${{ matrix.runner }}", path: dist/*.whl, if-no-files-found: error }
      - uses: actions/upload-artifact@v6
        with: { name: "archive-${{ matrix.runner }}", path: "dist/*.tar.gz\ndist/*.zip", if-no-files-found: error }

  images:
    if: github.event_name == 'push'
    needs: [ci, advisories, version, packages]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    environment: release
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - run: packaging/release image
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}

  # Crates and wheels cannot be replaced, so they follow all that can still fail to build.
  crates:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    environment: release
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - run: .ci/prepare
      - run: packaging/release crates
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}

  wheels:
    needs: crates
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with: { pattern: wheel-*, path: dist, merge-multiple: true }
      - uses: pypa/gh-action-pypi-publish@release/v1

  page:
    needs: wheels
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: actions/download-artifact@v7
        with: { path: dist, merge-multiple: true }
      - run: packaging/release manifest
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - run: packaging/release page
        env:
          GH_TOKEN: ${{ github.token }}
