# Tasks of the project. `just` lists them.

_list:
    @just --list --unsorted

# Show with a map what a consumer downloads: of sample data, or of your own files
demo *ARGS:
    cargo demo {{ARGS}}

# Run the core of the tests, or those that a filter names
test *ARGS:
    tests/run {{ARGS}}

# Run all tests against the real components, which are installed first
test-all *ARGS:
    tests/run --all {{ARGS}}

# Check formatting, lints, names and licenses
check:
    cargo fmt --check
    cargo clippy --workspace --all-targets --locked -- -D warnings
    tests/checks/type-names
    tests/checks/map-build
    tests/checks/dependencies

# Run everything that a change must pass
ci:
    .ci/run

# Run the further checks of a release, or the named parts of them
release-checks *PARTS:
    .ci/release {{PARTS}}

# Check that the code in the manual of the last release still works
released-manual:
    tests/run test_released_manual
    tests/compatibility/check-manual.py
    tests/long/released-manual

# Count the instructions of scanning and discarding, and compare them with their record
instruction-counts:
    tests/checks/instruction-counts

# Kill consumers 200 times among 20,000 events (about 30 minutes)
crash-matrix:
    tests/long/crash-matrix

# Run publishers and sweeps against each other for some minutes
sweep-soak MINUTES="30":
    tests/long/sweep-soak {{MINUTES}}

# Run a load test while components fail in turn
soak MINUTES="10":
    tests/long/soak {{MINUTES}}

# Run the broker tests and a checked load against Redpanda (needs Docker)
redpanda *ARGS:
    tests/long/redpanda {{ARGS}}

# Run the fuzz targets (about 25 minutes; with SECONDS, that long for each target)
fuzz *ARGS:
    tests/long/fuzz-run {{ARGS}}

# Run the benchmarks (about an hour after the build)
bench *ARGS:
    tests/bench {{ARGS}}

# Build the documentation of the libraries
doc:
    cargo doc --workspace --no-deps --open

# Build a Python wheel and an archive into dist/
dist:
    packaging/build

# Check that each crate can be packaged for crates.io
package:
    cargo package --workspace --exclude geoclaim-tests --exclude geoclaim-instructions --locked
