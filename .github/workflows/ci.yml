# Runs the same scripts that contributors run locally, on Debian 12.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
  workflow_call:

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
      SYNOD_LINT_BASE: ${{ github.event.pull_request.base.sha }}
    steps:
      # The linters need the history, to tell which files are new.
      - run: |
          apt-get update && apt-get install -y --no-install-recommends ca-certificates git
          git config --global safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: ./.github/actions/toolchains
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: test-logs
          path: |
            build/release.log
            build/release/e2e-logs

  # The README's two commands with the other architecture and compiler. Unlike emulation, an arm64
  # machine has weak memory ordering.
  platforms:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: ubuntu-24.04-arm, compiler: "" }
          - { runner: ubuntu-24.04, compiler: g++ }
    runs-on: ${{ matrix.runner }}
    container: debian:12
    timeout-minutes: 60
    env:
      CXX: ${{ matrix.compiler }}
      SYNOD_WERROR: "ON"
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - run: deploy/local/up.sh && deploy/local/down.sh --wipe
      - run: tests/run.sh

  tidy:
    runs-on: ubuntu-24.04
    container: debian:12
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - run: tests/lint/tidy.sh

  image:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: deploy/docker/build.sh --tag synod:nightly
      - run: docker run --rm synod:nightly synod-node --version | grep -F "${GITHUB_SHA:0:12}"

  # The step "tidy" has its own job. The step "kubernetes" needs cgroup v1, which hosted runners
  # lack, so it is run by hand.
  release-checks:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      options: --privileged --volume /tmp
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        step:
          [asan, tsan, cores, fuzz, h2spec, etcd, seeds, models, damage, syscalls, robustness,
           backup, joins, overload, upgrade, guides, integrations, applications, rollout,
           debian12, debian13, conda, arm64]
    env:
      SYNOD_FUZZ_SECONDS: 300
      SYNOD_SEEDS: 50000
    steps:
      - run: |
          apt-get update && apt-get install -y --no-install-recommends ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # Several steps need the previous release.
      - uses: ./.github/actions/toolchains
      - run: tests/release.sh ${{ matrix.step }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.step }}-reports
          path: |
            build/*.log
            build/*san/reports
            build/applications
            build/etcd-common/logs
            build/fuzz/found
            build/release-checks
