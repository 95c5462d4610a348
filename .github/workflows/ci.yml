# This workflow has not been run on GitHub yet. Its stages have been run on Debian 12, on one machine.
#
# Each job runs some stages of .ci/run. A pull request gets the tests, lint, ASan and a few seconds for
# each fuzz target. A merge gets all stages, as `.ci/run full` has them, because the jobs run side by
# side. So do a release, and a weekly run, which shows what has changed outside the repository.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 3 * * 1'
  workflow_call: # a release waits for it

permissions:
  contents: read

jobs:
  ci:
    name: ${{ matrix.stages }}
    strategy:
      fail-fast: false
      matrix:
        # lint follows kubernetes, which installs Helm. lint then compares the manifests with the chart.
        stages: >-
          ${{ fromJSON(github.event_name == 'pull_request'
          && '["test lint", "asan", "fuzz"]'
          || '["test oracles", "asan", "asan_long", "fuzz", "tsan", "kubernetes lint",
          "sim sim_long analyzer", "promtool h2spec browser soak", "packages", "debian12", "debian13"]') }}
    runs-on: ubuntu-latest
    timeout-minutes: 95 # .ci/run stops by itself after 90 minutes
    container:
      image: python:3.15-slim-bookworm # Debian 12 with the Python of .python-version
      # Some stages create namespaces and mounts. --init reaps the processes that tests orphan.
      options: --privileged --init
    steps:
      - name: Install git, because some stages need the commit
        run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v5
        with:
          go-version: '1.27'
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: .ci/run job ${{ matrix.stages }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs of ${{ matrix.stages }}
          path: |
            build-ci/*.log
            build-fuzz/crashes/
