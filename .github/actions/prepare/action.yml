# Installs what .ci/run expects on a runner, and restores the downloads and compiled crates of earlier runs.
name: Prepare
description: Installs Python, Rust and micromamba, and restores the caches.

inputs:
  saves-crates:
    description: Whether this job stores its compiled crates for the others.
    default: "false"

runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version: "3.14"
        cache: pip
        cache-dependency-path: requirements/*.txt
    - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      shell: bash
    - uses: Swatinem/rust-cache@v2
      with:
        # .ci/run sets the compiler's flags.
        shared-key: tests-${{ hashFiles('.ci/run') }}
        save-if: ${{ inputs.saves-crates }}
    - uses: actions/cache@v4
      with:
        path: |
          ~/.m2/repository
          ~/.npm
        key: packages-${{ hashFiles('tests/java/pom.xml', 'tests/support/*/package-lock.json', 'python/**/web/package-lock.json') }}
    # .ci/run installs programs from conda-forge with it.
    - uses: mamba-org/setup-micromamba@v2
