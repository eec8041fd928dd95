# Runs the same scripts that contributors run locally, on Debian 12.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      # The tests of the guide and the packages create namespaces, and overlay mounts in /tmp.
      options: --privileged --volume /tmp
    timeout-minutes: 90
    env:
      CCACHE_DIR: /tmp/ccache
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: /tmp/ccache
          key: ccache-${{ github.sha }}
          restore-keys: ccache-
      # Client tests whose toolchain is not installed are reported as skipped.
      - run: .ci/run
      - uses: actions/upload-artifact@v4
        with:
          name: debian-package
          path: build/release/package/*.deb
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: test-logs
          path: |
            build/release.log
            build/release/e2e-logs

  # The test job skips the chart's test, because its container has neither Helm nor micromamba.
  chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: azure/setup-helm@v4
        with:
          version: v4.2.0
      - run: tests/kubernetes/chart_test.sh

  tidy:
    runs-on: ubuntu-24.04
    container: debian:12
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - run: tests/lint/tidy.sh

  image:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: deploy/docker/build.sh --tag synod:nightly
      - run: docker run --rm synod:nightly synod-node --version | grep -F "${GITHUB_SHA:0:12}"

  nightly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    name: nightly (${{ matrix.name }})
    runs-on: ubuntu-24.04
    container: debian:12
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: asan
            command: SYNOD_PRESET=asan tests/run.sh --quick
          - name: tsan
            command: apt-get install -y --no-install-recommends dpkg-dev && tests/tsan.sh
          - name: fuzz
            command: tests/fuzz.sh --seconds 300
          - name: seeds
            command: deploy/build.sh release synod-sim && build/release/bin/synod-sim --random 50000
    steps:
      - uses: actions/checkout@v4
      - run: deploy/packages.sh test
      - run: ${{ matrix.command }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.name }}-reports
          path: |
            build/*.log
            build/fuzz/found
            build/tsan/reports
