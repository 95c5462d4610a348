# This workflow has not been run on GitHub yet. It passes actionlint.
#
# A tag such as v0.6.0 builds all files and tests them. If CI passes too, it attests where they come from, pushes the image
# and the chart to GitHub's registry, and publishes the release. A run by hand only builds and tests.
name: Release

on:
  push:
    tags: ['v*']
  workflow_dispatch:

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      matrix:
        debian: ['12', '13']
        arch: [amd64, arm64] # arm64 is cross-compiled
        exclude:
          - { debian: '13', arch: arm64 } # its msgpack packages cannot be installed for both architectures
    container:
      image: debian:${{ matrix.debian }}
      options: --privileged --init # the training and the tests create namespaces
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
      - if: matrix.arch == 'amd64'
        run: .ci/release test
      - uses: actions/upload-artifact@v4
        with:
          name: part-debian${{ matrix.debian }}-${{ matrix.arch }}
          path: build-release/
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: [ci, build]
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write # to create the release
      packages: write # to push the image and the chart
      id-token: write # to sign the attestations
      attestations: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: part-*
          merge-multiple: true
          path: build-release
      - run: echo "REGISTRY=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >>"$GITHUB_ENV"
      - run: .ci/release chart "$REGISTRY"
      - run: .ci/release sums
      - uses: actions/attest-build-provenance@v2
        with:
          subject-path: build-release/*
      - name: Push the image and the chart
        id: push
        run: |
          echo "$GH_TOKEN" | buildah login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          echo "$GH_TOKEN" | helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          .ci/release push "$REGISTRY"
          echo "digest=$(cat build-release/image-digest)" >>"$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v2
        with:
          subject-name: ${{ env.REGISTRY }}/gossamer
          subject-digest: ${{ steps.push.outputs.digest }}
      - name: Publish the release
        run: |
          gh release create "$GITHUB_REF_NAME" build-release/gossamer-* build-release/SHA256SUMS --repo "$GITHUB_REPOSITORY" \
            --verify-tag --notes "[Install]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs/install/linux.md) explains these files, and CHANGELOG.md lists the changes."
