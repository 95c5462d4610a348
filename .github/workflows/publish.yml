# This workflow has not been run on GitHub yet. It passes actionlint.
#
# When a maintainer publishes a draft from release.yml, this pushes its image and its chart to GitHub's registry.
# It builds nothing, so the registry gets the files that were reviewed.
name: Publish

on:
  release:
    types: [published]

permissions:
  contents: read
  packages: write

jobs:
  push:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: .ci/release check-tag "$GITHUB_REF_NAME"
      - run: gh release download "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --dir build-release
      - run: cd build-release && sha256sum --check SHA256SUMS
      - name: Log in
        run: |
          echo "$GH_TOKEN" | buildah login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          echo "$GH_TOKEN" | helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
      - run: .ci/release push "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
