name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The checks install Debian's packages, and make namespaces.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with: { persist-credentials: false }
      - uses: actions/setup-node@v4
        with: { node-version: 20 }
      - uses: mamba-org/setup-micromamba@v2
        with: { init-shell: none }
      - name: Prepare the container
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends python3-pip python3-venv prometheus
          git config --global --add safe.directory "$PWD"
          rustup component add --toolchain "$RUST_VERSION" rustfmt clippy
          echo "RUSTUP_TOOLCHAIN=$RUST_VERSION" >>"$GITHUB_ENV"
      - run: .ci/run
