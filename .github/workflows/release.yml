# Builds all packages and runs a workflow with each wheel of the server. For a tag like v0.1.0, it also drafts a release
# with the files. Started by hand on a branch, it publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  nightly:
    uses: ./.github/workflows/nightly.yml

  source:
    name: sdist and SDK
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: pipx run build --sdist --outdir dist .
      - run: python -m pip wheel --no-deps --wheel-dir dist --config-settings for-index=true ./sdk
      - name: Compare the tag with the version
        if: github.ref_type == 'tag'
        run: test -f "dist/littlehorse_engine-${GITHUB_REF_NAME#v}.tar.gz"
      - name: Check that `make pin` has recorded this version
        if: github.ref_type == 'tag'
        run: |
          commit=$(python -c "import sys; from tests.released.copies import PINNED_RELEASES; print(PINNED_RELEASES[sys.argv[1]])" "${GITHUB_REF_NAME#v}")
          test -f "tests/released/compiled/forms-$commit.txt"
      - uses: actions/upload-artifact@v4
        with:
          name: package-source
          path: dist/

  wheel:
    name: wheel for ${{ matrix.runner }}
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component llvm-tools
      - name: Build in the manylinux image that cibuildwheel pins, with the Rust of the runner
        if: runner.os == 'Linux'
        run: |
          python -m pip install --no-deps --target "$RUNNER_TEMP/pins" cibuildwheel==4.4.0
          image=$(grep --only-matching "[^ ]*/manylinux_2_28_$(uname -m)[:@][^ ]*" "$RUNNER_TEMP/pins/cibuildwheel/resources/pinned_docker_images.cfg" | head -n 1)
          docker run --rm --volume "$PWD:/source" --workdir /source --volume "$(rustc --print sysroot):/rust:ro" "$image" \
            sh -c 'export PATH="/rust/bin:$PATH" && make wheel PYTHON=python3.14 && auditwheel show dist/*.whl'
      # The tools for a profile do not exist for all Macs.
      - name: Build for macOS
        if: runner.os == 'macOS'
        run: make wheel-plain
      - name: Run a workflow with the wheel
        run: |
          python -m venv "$RUNNER_TEMP/fresh"
          "$RUNNER_TEMP/fresh/bin/pip" install dist/*.whl
          "$RUNNER_TEMP/fresh/bin/python" examples/quickstart/run.py
      - uses: actions/upload-artifact@v4
        with:
          name: package-${{ matrix.runner }}
          path: dist/*.whl

  image:
    name: image for ${{ matrix.architecture }}
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, architecture: amd64 }
          - { runner: ubuntu-24.04-arm, architecture: arm64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker build --file deploy/Containerfile --tag littlehorse-engine .
      - name: Run a workflow in the image
        run: |
          docker run --rm --volume "$PWD/examples:/examples:ro" --entrypoint sh littlehorse-engine \
            -c 'unset LHS_STATE_DIR LHS_LISTENERS && cp -r /examples/quickstart /tmp && cd /tmp && python quickstart/run.py'
      - run: docker save --output image.tar littlehorse-engine
      - run: gzip --stdout image.tar > littlehorse-engine-image-${{ matrix.architecture }}.tar.gz
      - uses: actions/upload-artifact@v4
        with:
          name: package-image-${{ matrix.architecture }}
          path: littlehorse-engine-image-*.tar.gz

  publish:
    if: github.ref_type == 'tag'
    needs: [nightly, source, wheel, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true
          path: files
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" files/* --repo "$GITHUB_REPOSITORY" --draft --verify-tag --notes "See CHANGELOG.md."
