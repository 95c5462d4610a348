# Notices when a newer compiler or library breaks the build or a test. These systems change without us,
# so this workflow runs weekly, and does not decide a merge.
#
# It has not been run on GitHub yet. The tests have been run on a bare Debian testing, on one machine.
# The jobs for Ubuntu and Fedora have not been run anywhere, so even the names of packages may be wrong.
name: Other distributions

on:
  schedule:
    - cron: '17 4 * * 1'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  debian-testing:
    runs-on: ubuntu-latest
    timeout-minutes: 95 # .ci/run stops by itself after 90 minutes
    container:
      image: debian:13 # the host of the bare system; its keys must verify the archive of testing
      options: --privileged --init # the stage and the tests create namespaces and mounts
    steps:
      - run: >-
          apt-get update && apt-get install -y --no-install-recommends
          git ca-certificates debootstrap python3
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # A stage that cannot run is only skipped, which must not look like a success here.
      - run: .ci/run debian_testing && grep -q '^0 ' build-ci/debian_testing.status
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs of Debian testing
          path: build-ci/*.log

  ubuntu:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: ubuntu:26.04
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: ./run test

  # This job takes the way of a packager, with meson alone. It installs neither Chart.js nor dagre.
  fedora:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: fedora:latest
      options: --privileged --init
    steps:
      - run: >-
          dnf install -y gcc meson pkgconf glibc-static protobuf-c-compiler libuv-devel openssl-devel
          libnghttp2-devel msgpack-devel libyaml-devel jansson-devel c-ares-devel protobuf-c-devel
          cjose-devel llhttp-devel sqlite-devel libcmocka-devel python3-pytest python3-cryptography
          python3-jwt python3-pynacl openssl iproute nftables util-linux
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: meson setup build --prefix=/usr -Dtests=enabled
      - run: meson compile -C build
      - run: meson test -C build --no-suite oracles --print-errorlogs
      - run: meson install -C build --destdir "$PWD/staged"
