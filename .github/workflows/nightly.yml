# Runs the tests that are too long for each change: soaks, upgrades, packages, benchmarks and other versions of Python.
# Also looks for new advisories about the locked packages, compares the cost of a task with the last release,
# and checks that no cost jumps when a size doubles.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  # A release waits for these jobs too.
  workflow_call:

permissions:
  contents: read

env:
  # The same as in ci.yml.
  RUSTUP_TOOLCHAIN: "1.100"
  # Each night draws other rows, because some faults need three things at once.
  LH_CONFORMANCE_SEED: ${{ github.run_number }}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        part: [rest, test-bench, test-versions, advisories, check-cost, check-sweep]
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: .ci/run ${{ matrix.part }}
