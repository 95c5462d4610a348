# This workflow has not been run on GitHub yet. It passes actionlint.
#
# A tag such as v0.4.0 builds all files and creates a draft release. A run by hand only builds them.
# When a maintainer publishes the draft, publish.yml pushes its image and its chart.
name: Release

on:
  push:
    tags: ['v*']
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      matrix:
        debian: ['12', '13']
        arch: [amd64, arm64] # arm64 is cross-compiled
        exclude:
          - { debian: '13', arch: arm64 } # its msgpack packages cannot be installed for both architectures
    container:
      image: debian:${{ matrix.debian }}
    steps:
      - name: Install git, because the files record their commit
        run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - if: github.event_name == 'push'
        run: .ci/release check-tag "$GITHUB_REF_NAME"
      - run: .ci/release build ${{ matrix.arch }}
      - uses: actions/upload-artifact@v4
        with:
          name: part-debian${{ matrix.debian }}-${{ matrix.arch }}
          path: build-release/
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write # to create the release
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: part-*
          merge-multiple: true
          path: build-release
      - run: .ci/release chart "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
      - run: .ci/release sums
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: build-release/
      - if: github.event_name == 'push'
        name: Create a draft, which a maintainer reviews and publishes
        env:
          GH_TOKEN: ${{ github.token }}
        run: >-
          gh release create "$GITHUB_REF_NAME" build-release/* --repo "$GITHUB_REPOSITORY" --draft --verify-tag
          --notes 'CHANGELOG.md lists the changes. Check the files with: sha256sum --check --ignore-missing SHA256SUMS'
