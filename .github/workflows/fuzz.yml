# Fuzzes every target for five minutes, twice a week. See tests/fuzz/README.md.
# This workflow has not been run on GitHub yet. The script that it calls has been run on Debian 12.
name: Fuzz

on:
  schedule:
    - cron: '43 2 * * 2,5' # GitHub deletes a cache that was not used for a week
  workflow_dispatch:

permissions:
  contents: read

concurrency: fuzz # each run continues the one before it

jobs:
  fuzz:
    runs-on: ubuntu-latest
    timeout-minutes: 240 # enough for a runner with two cores
    container:
      image: debian:12
      options: --init --cap-add SYS_PTRACE # for the leak check
    steps:
      - run: >-
          apt-get update && apt-get install -y --no-install-recommends
          git ca-certificates clang libclang-rt-14-dev llvm-14 zstd
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # A cache cannot be changed. So each run writes a new one, and reads the newest.
      - uses: actions/cache/restore@v4
        with:
          path: build-fuzz/found
          key: fuzz-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: fuzz-
      - run: ./run fuzz all 300
      - if: ${{ !cancelled() }}
        run: ./run fuzz save
      - if: ${{ !cancelled() }}
        uses: actions/cache/save@v4
        with:
          path: build-fuzz/found
          key: fuzz-${{ github.run_id }}-${{ github.run_attempt }}
      - uses: actions/upload-artifact@v4
        with:
          name: saved inputs
          path: tests/fuzz/saved/
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: crashes
          retention-days: 7
          path: |
            build-fuzz/crashes/
            build-fuzz/fuzz-logs/*.log
