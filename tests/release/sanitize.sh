#!/bin/bash
# Runs the unit and integration tests under a sanitizer, and the end-to-end tests of faults and of
# the Store service.
#
#   tests/release/sanitize.sh asan|tsan [CTEST_ARGUMENT ...]
#
# Every process writes its reports to build/PRESET/reports. Any report fails the run, even if the
# test tolerates the death of that process.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

preset=${1:-}
[[ $preset = [at]san ]] || { echo "usage: sanitize.sh asan|tsan [CTEST_ARGUMENT ...]" >&2 && exit 2; }
reports=$PWD/build/$preset/reports
abseil=$PWD/build/tsan-abseil

# Debian's Abseil is built without sanitizer annotations, so every access to a mutex-guarded field
# would be reported as a race. Both Synod and the Debian libraries that depend on Abseil load this
# instrumented build instead. tsan_grpc.cc provides the equivalent annotations for gRPC's atomics.
build_annotated_libraries() {
  if [ ! -e "$abseil/src" ]; then
    mkdir -p "$abseil/lists/partial"
    sed 's/^Types:.*/Types: deb-src/' /etc/apt/sources.list.d/debian.sources > "$abseil/src.sources"
    local apt=(apt-get -qq -o Dir::Etc::SourceList="$abseil/src.sources"
      -o Dir::Etc::SourceParts=/dev/null -o Dir::State::Lists="$abseil/lists")
    "${apt[@]}" update
    (cd "$abseil" && "${apt[@]}" source --download-only abseil && dpkg-source -x abseil_*.dsc src)
  fi
  cmake -G Ninja -S "$abseil/src" -B "$abseil/build" -DCMAKE_BUILD_TYPE=RelWithDebInfo \
    -DCMAKE_CXX_STANDARD=17 -DCMAKE_CXX_FLAGS="-fsanitize=thread -g1" -DBUILD_SHARED_LIBS=ON \
    -DCMAKE_LIBRARY_OUTPUT_DIRECTORY="$abseil/lib" > "$abseil/build.log"
  ninja -C "$abseil/build" >> "$abseil/build.log"
  g++ -O2 -shared -fPIC tests/release/tsan_grpc.cc -o "$abseil/lib/tsan_grpc.so"
}

deploy/packages.sh test analysis
rm -rf "$reports"
mkdir -p "$reports"
if [ "$preset" = asan ]; then
  # The fault tests preload a library that delays syncs.
  export ASAN_OPTIONS="log_path=$reports/report verify_asan_link_order=0"
  export UBSAN_OPTIONS="log_path=$reports/report print_stacktrace=1"
else
  build_annotated_libraries
  export LD_LIBRARY_PATH=$abseil/lib LD_PRELOAD="$abseil/lib/tsan_grpc.so ${LD_PRELOAD:-}"
  # Ignore memory accesses made through the sanitizer's libc interceptors. Uninstrumented libraries
  # synchronize such accesses in ways that the sanitizer cannot see.
  export TSAN_OPTIONS="log_path=$reports/report exitcode=0 ignore_interceptors_accesses=1"
  # An idle worker's thread is joined later, so it remains if a node exits without a shutdown.
  TSAN_OPTIONS+=" report_thread_leaks=0"
  TSAN_OPTIONS+=" suppressions=$PWD/tests/release/tsan.supp"
fi

status=0
SYNOD_PRESET=$preset tests/run.sh -L '^(unit|integration|faults|store)$' "${@:2}" || status=$?
if grep -rhE 'SUMMARY|runtime error' "$reports" | sort | uniq -c; then status=1; fi
exit "$status"
