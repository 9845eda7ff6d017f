# Runs the parts of .ci/run in parallel for each change, and tries the packages on the systems that it does not cover.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

env:
  # Warnings are errors, and the runners get each new Rust with its new lints.
  RUSTUP_TOOLCHAIN: "1.100"

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        targets:
          - verify test-rust test-wheel
          - test-durable
          - test-sdk test-cli
          - test-web
          - test-server test-wire
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          # Only this job compiles the dependencies of the Rust tests too.
          saves-crates: ${{ github.ref == 'refs/heads/main' && contains(matrix.targets, 'test-rust') }}
      - run: .ci/run ${{ matrix.targets }}

  sdk:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, windows-2025]
        python: ["3.14", "3.15"]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 10
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: python -m pip install ./sdk
      - run: python -c "import littlehorse.client, littlehorse.worker, littlehorse.workflow"
      - run: lh work --help

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: make run
      - run: cargo test --locked --package lh_core --lib engine::memory
