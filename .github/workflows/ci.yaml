name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # Once a week and on request, the parts of the long run go beside the short run. One job would time out.
        arguments: >-
          ${{ fromJSON((github.event_name == 'push' || github.event_name == 'pull_request') && '[""]' || '["",
          "--long rustdoc tests year faults", "--long clients console deploy imports drift learning spark",
          "--long kafka", "--long kernels gpu", "--long upgrade", "--long release speed", "--long bugs"]') }}
    # The checks install Debian's packages, and make namespaces.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    env:
      CARGO_TARGET_DIR: /tmp/verdict-ci-target
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v4
        # Some checks take programs and client libraries from the commits of earlier releases.
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: actions/setup-node@v4
        with: { node-version: 20 }
      - uses: mamba-org/setup-micromamba@v2
        with: { init-shell: none }
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$PWD"
          rustup component add --toolchain "$RUST_VERSION" rustfmt clippy
          echo "RUSTUP_TOOLCHAIN=$RUST_VERSION" >>"$GITHUB_ENV"
      - run: .ci/run ${{ matrix.arguments }}
        env:
          # The repository does not have the outside data.
          VERDICT_ALLOW_MISSING_DATA: "1"
