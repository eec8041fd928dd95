#!/bin/bash
# Runs the multithreaded tests under ThreadSanitizer to detect data races and lock order inversions.
# Arguments are passed to ctest. Reports are written to build/tsan/reports, and any report fails the
# run.
#
# Debian's Abseil is built without sanitizer annotations, so every access to a mutex-guarded field
# would be reported as a race. This script builds an instrumented Abseil from source. At run time,
# both Synod and the Debian libraries that depend on Abseil load the instrumented version.
# tsan_grpc.cc provides the equivalent annotations for gRPC's atomics.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

abseil=$PWD/build/tsan-abseil
reports=$PWD/build/tsan/reports
tests=(
  abandoned_reads_test auth_service_test balancer_admin_test balancer_control_test
  balancer_proxy_test balancer_view_test call_test client_server_test cluster_test common_test
  election_service_test endpoints_test failover_test group_test grpc_service_test json_gateway_test
  kv_concurrent_test kv_service_test large_responses_test lease_service_test lock_service_test
  maintenance_service_test member_service_test misbehaving_clients_test node_cluster_test
  node_leases_test node_reconfiguration_test node_test peer_transport_test range_stream_test
  raw_requests_test snapshot_service_test storage_engine_test storage_log_test watch_service_test
)

if [ ! -e "$abseil/src" ]; then
  mkdir -p "$abseil/lists/partial"
  sed 's/^Types:.*/Types: deb-src/' /etc/apt/sources.list.d/debian.sources > "$abseil/src.sources"
  apt=(apt-get -qq -o Dir::Etc::SourceList="$abseil/src.sources" -o Dir::Etc::SourceParts=/dev/null
       -o Dir::State::Lists="$abseil/lists")
  "${apt[@]}" update
  (cd "$abseil" && "${apt[@]}" source --download-only abseil && dpkg-source -x abseil_*.dsc src)
fi
cmake -G Ninja -S "$abseil/src" -B "$abseil/build" -DCMAKE_BUILD_TYPE=RelWithDebInfo \
  -DCMAKE_CXX_STANDARD=17 -DCMAKE_CXX_FLAGS="-fsanitize=thread -g1" -DBUILD_SHARED_LIBS=ON \
  -DCMAKE_LIBRARY_OUTPUT_DIRECTORY="$abseil/lib" > "$abseil/build.log"
ninja -C "$abseil/build" >> "$abseil/build.log"
g++ -O2 -shared -fPIC tests/tsan_grpc.cc -o "$abseil/lib/tsan_grpc.so"
deploy/build.sh tsan "${tests[@]}"

# Ignore memory accesses made through the sanitizer's libc interceptors. Uninstrumented libraries
# synchronize such accesses in ways that the sanitizer cannot see.
options="suppressions=$PWD/tests/tsan.supp ignore_interceptors_accesses=1"
rm -rf "$reports"
mkdir "$reports"
status=0
LD_LIBRARY_PATH=$abseil/lib LD_PRELOAD=$abseil/lib/tsan_grpc.so \
  TSAN_OPTIONS="$options log_path=$reports/report exitcode=0" \
  ctest --test-dir build/tsan -R "^($(IFS='|'; echo "${tests[*]}"))(_slow)?\$" --output-on-failure "$@" ||
  status=$?
if grep -rh SUMMARY "$reports" | sort | uniq -c; then status=1; fi
exit "$status"
