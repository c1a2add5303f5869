name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with: { persist-credentials: false }
      - name: Compare the tag with the version
        run: |
          echo "VERSION=${GITHUB_REF_NAME#v}" >>"$GITHUB_ENV"
          grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      # Debian 12 builds them, so they run with its glibc and with any later one.
      - name: Build the packages and the SBOM
        run: docker build --file scripts/deploy/Containerfile --target packages --output target/release-files .
      - name: Build the image
        run: |
          docker build --file scripts/deploy/Containerfile --build-context packages=target/release-files \
            --tag "localhost/verdict:$VERSION" .
          docker run --rm --read-only "localhost/verdict:$VERSION" --version
          docker save "localhost/verdict:$VERSION" | gzip >"target/release-files/verdict-image-$VERSION-x86_64.tar.gz"
        shell: bash
      - name: Pack the chart
        run: helm package scripts/deploy/chart --version "$VERSION" --destination target/release-files
      - name: Write the checksums
        working-directory: target/release-files
        run: sha256sum verdict* >SHA256SUMS
      - uses: actions/upload-artifact@v4
        with: { name: release, path: target/release-files, if-no-files-found: error }

  # Only this job may write, and it runs no code of the repository.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with: { name: release }
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*
