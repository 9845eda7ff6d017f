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
      - uses: ./.github/actions/prepare
      - run: .ci/run rest
