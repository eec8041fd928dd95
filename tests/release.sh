#!/bin/bash
# Runs the checks that are too slow for every change. All of them must pass before a release. They
# need Debian 12, root, micromamba and the toolchains of tests/clients, and they take several hours.
#
#   tests/release.sh            run all steps
#   tests/release.sh STEP...    run these steps
#
#   asan          AddressSanitizer and UBSan, including real processes under faults
#   tsan          ThreadSanitizer, likewise, with the thread counts of 32 cores
#   cores         the fault tests with the thread counts of 32 cores
#   fuzz          every fuzz target for SYNOD_FUZZ_SECONDS (default: 60)
#   tidy          clang-tidy
#   h2spec        HTTP/2 conformance of a node and of the balancer
#   etcd          etcd's own end-to-end tests (the package `common`) against a node
#   seeds         SYNOD_SEEDS simulator seeds (default: 5000) from a random start, with and
#                 without shards
#   models        exhaustive checks of the protocol models with Spin
#   damage        200 random corruptions of any file under load, with TLS and authentication, and
#                 a flip of each bit at the start of a peer connection
#   syscalls      a failure of each distinct file operation of nodes, restores and recoveries
#   robustness    random actions and partial failures for SYNOD_E2E_SECONDS (default: 1800)
#   backup        continuous backup to S3 under faults, also for SYNOD_E2E_SECONDS, and a restore
#   joins         joins under load over slow and distant links, with up to 490 MB of data
#   overload      the goodput and fairness of overloaded services behind the balancer, and no
#                 rejection while they keep up, also on 2,000 random workloads
#   speed         the tests that report a duration, one at a time, against their targets
#   upgrade       a rolling upgrade from the previous release and a rollback under load, and the
#                 files of all earlier releases
#   guides        the previous release's guide and examples against the new programs, where each
#                 failure needs an upgrade step in the changelog
#   integrations  the tests labeled "release": the slowest fault tests, packages,
#                 slow third-party clients, and moves between shards under a kube-apiserver
#   applications  Patroni, Traefik, SeaweedFS and a Go client with auto-sync through leader kills,
#                 frozen leaders, restarts, moves and an undo
#   rollout       updates of the chart and the manifests, also from the previous release, under the
#                 StatefulSet controllers of two Kubernetes releases
#   kubernetes    the operator's guide and the shop on a real Kubernetes, and a control plane on
#                 Synod
#   debian12      the README's two commands in a bare Debian 12 root, with their durations
#   debian13      likewise for Debian 13, and then the other tests that need only Debian
#   conda         up.sh and the quick tests as an ordinary user, with libraries from conda-forge
#   arm64         the quick tests on emulated arm64, and a cluster of arm64 and amd64 members
#
# Each step writes its output to build/release-checks/STEP.log. A failed step does not stop the run.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

steps=(asan tsan cores fuzz tidy h2spec etcd seeds models damage syscalls robustness backup joins
  overload speed upgrade guides integrations applications rollout kubernetes debian12 debian13
  conda arm64)
previous_release=40f2766b # 2.1.0
logs=build/release-checks
source deploy/environment.sh
export CI=true # Makes tests/run.sh fail if a test is skipped.

build() {
  deploy/packages.sh test
  deploy/build.sh release "$@"
}

emulate_many_cores() {
  deploy/packages.sh test
  "${CXX:-c++}" -std=c++23 -O2 -shared -fPIC tests/release/many_cores.cc -o "$logs/many_cores.so"
  export LD_PRELOAD=$PWD/$logs/many_cores.so
}

step_asan() { tests/release/sanitize.sh asan; }
step_fuzz() { tests/fuzz.sh --seconds "${SYNOD_FUZZ_SECONDS:-60}"; }
step_tidy() { tests/lint/tidy.sh; }
step_integrations() { tests/run.sh -L '^release$'; }
step_debian12() { tests/release/other_system.sh debian12; }
step_debian13() { tests/release/other_system.sh debian13; }
step_arm64() { tests/release/arm64.sh; }
step_conda() { tests/release/other_system.sh conda; }

step_tsan() {
  emulate_many_cores
  tests/release/sanitize.sh tsan
}

step_cores() {
  emulate_many_cores
  tests/run.sh -L '^faults$'
}

step_speed() {
  local files='archive_faults|failover|log_bound|lost_values|reconfiguration|write_fairness'
  SYNOD_BENCHMARK=1 tests/run.sh -j 1 -R "^($files)_test|PeerLink|WritesPauseBriefly"
}

step_upgrade() {
  tests/run.sh -R '^upgrade_'
  tests/upgrade/run.sh "$previous_release"
}

step_guides() {
  build programs shop
  tests/clients/install.sh go
  tests/guide/previous_release.py "$previous_release"
}

step_h2spec() {
  build programs
  tests/release/h2spec.sh
}

step_etcd() {
  build synod-node
  tests/release/etcd_common.sh
}

step_seeds() {
  build synod-sim
  build/release/bin/synod-sim --random "${SYNOD_SEEDS:-5000}"
  build/release/bin/synod-sim --sharded --random "${SYNOD_SEEDS:-5000}"
}

step_models() {
  deploy/packages.sh models
  tests/models/check.sh
}

step_damage() {
  build damaged_files_test peer_transport_test
  SYNOD_FLIP_EVERY_BIT=1 build/release/tests/peers_tests damaged_link_test.cc
  SYNOD_E2E_CORRUPTIONS=200 build/release/tests/e2e_tests damaged_files_test.cc
}

step_syscalls() {
  build synod-node synodctl
  rm -rf "$logs/syscalls"
  tests/syscalls/sweep.py build/release/bin --logs "$logs/syscalls"
}

step_robustness() {
  build robustness_test
  SYNOD_E2E_SECONDS=${SYNOD_E2E_SECONDS:-1800} build/release/tests/e2e_tests robustness_test.cc
}

step_backup() {
  build archive_faults_test
  SYNOD_E2E_SECONDS=${SYNOD_E2E_SECONDS:-1800} build/release/tests/e2e_tests archive_faults_test.cc
}

step_joins() {
  build slow_join_test
  SYNOD_E2E_FULL_SIZE=1 build/release/tests/e2e_tests slow_join_test.cc
}

step_overload() {
  build synod-balancer balancing-sweep
  build/release/bin/balancing-sweep 2000
  # At the default rate, concurrent scenarios can delay each other's calls on two cores.
  tests/bench/overload.sh --subjects synod --check --max-rate 2000
}

step_applications() {
  build programs
  tests/release/applications/run.sh
}

step_rollout() {
  build synod-node synodctl
  tests/kubernetes/rollout_test.py "$previous_release" lab
  tests/kubernetes/rollout_test.py "$previous_release" newest
}

step_kubernetes() {
  build programs shop
  tests/kubernetes/scenario.sh
  tests/kubernetes/control-plane.sh
  tests/kubernetes/control-plane.sh --switch
}

case ${1:-} in
  -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' tests/release.sh ;;
  "") set -- "${steps[@]}" ;;
esac
for step; do
  declare -F "step_$step" > /dev/null ||
    { echo "release.sh: unknown step '$step'; allowed: ${steps[*]}" >&2 && exit 2; }
done

mkdir -p "$logs"
failed=0
set +e # A step must not run as a condition, because Bash would then ignore its `set -e`.
for step; do
  printf '%-13s' "$step"
  SECONDS=0
  (set -e; "step_$step") &> "$logs/$step.log" < /dev/null
  status=$?
  if [ "$status" = 0 ]; then
    echo "passed in $SECONDS s"
    [ "$step" != syscalls ] || tail -n 1 "$logs/$step.log" | sed 's/^/    /'
  else
    failed=$((failed + 1))
    echo "FAILED after $SECONDS s; see $logs/$step.log"
    tail -n 20 "$logs/$step.log" | sed 's/^/    /'
  fi
done
echo "$(($# - failed)) passed, $failed failed"
[ "$failed" = 0 ]
