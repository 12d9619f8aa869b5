name: Prepare
description: Installs Rust, Python, Java, Maven, Node.js and micromamba, and restores the compiled dependencies and the downloads of the tests
inputs:
  cache:
    description: Name of the cache. Jobs that compile with the same features share one
    required: true
runs:
  using: composite
  steps:
    - run: .ci/prepare
      shell: bash
    # The versions of Debian 12 are too old.
    - uses: actions/setup-node@v6
      with: { node-version: 26 }
    - uses: actions/setup-java@v5
      with: { distribution: temurin, java-version: 25 }
    - uses: stCarolas/setup-maven@v5
      with: { maven-version: 3.10.3 }
    - uses: mamba-org/setup-micromamba@v2
      with: { init-shell: none }
    # The Python of actions/setup-python needs the C library of the runner, which is newer than that of the container.
    - run: |
        micromamba create --quiet --yes --prefix "$HOME/python/all" --override-channels --channel conda-forge python=3.15
        ln -s all/bin/python3 "$HOME/python/python3"
        echo "$HOME/python" >>"$GITHUB_PATH"
      shell: bash
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
        cache-directories: ~/.cache/geoclaim
        save-if: ${{ github.ref == 'refs/heads/main' }}
