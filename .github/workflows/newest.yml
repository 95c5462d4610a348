# Notices when a client or its provider has moved on. See tests/outside/clients/README.md.
# This workflow has not been run on GitHub yet. The suite that it calls has been run on Debian 12.
name: Newest clients

on:
  schedule:
    - cron: '17 5 * * 1'
  workflow_dispatch:

# The job runs versions that nobody here has reviewed, so it gets no secret and writes no cache.
permissions:
  contents: read

jobs:
  tables:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    container:
      image: python:3.15-slim-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: ./run outside tables

  newest:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: python:3.15-slim-bookworm # Debian 12 with the Python of .python-version
      options: --privileged --init # the clients run in a network namespace
    steps:
      - run: >-
          apt-get update && apt-get install -y --no-install-recommends
          git ca-certificates bzip2 maven
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: ./run outside agents --newest # a skipped client fails the job too
