# Runs the tests that are too long for each change: soaks, upgrades, packages and other versions of Python.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  # The same as in ci.yml.
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  rest:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      # .ci/run installs programs from conda-forge with it.
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run rest
