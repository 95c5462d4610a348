# This workflow has not been run on GitHub yet. The script that it calls has been run on Debian 12.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # a release waits for it

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 90 # .ci/run stops by itself after 85 minutes
    container:
      image: debian:12
      # Some stages create namespaces and mounts. --init reaps the processes that tests orphan.
      options: --privileged --init
    steps:
      - name: Install git, because some stages need the commit
        run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ github.event_name == 'pull_request' && 'quick' || '' }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: build-ci/*.log
