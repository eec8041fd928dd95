#!/bin/bash
# Lists the Debian 12 packages that Synod needs, with the reason for each, and installs any that are
# missing.
#
#   deploy/packages.sh build      build and runtime dependencies (called by up.sh)
#   deploy/packages.sh test       build and test dependencies (called by tests/run.sh)
#   deploy/packages.sh debian     build dependencies and the tools for deploy/debian/build.sh
#   deploy/packages.sh bench      build and benchmark dependencies (for tests/bench/compare.sh)
#   deploy/packages.sh analysis   build dependencies and the tools for static analysis and coverage
#   deploy/packages.sh kubernetes build dependencies and a container runtime (for tests/kubernetes)
#   deploy/packages.sh list       print all packages and why they are needed
#
# Requires root or sudo only if a package is missing. Prints nothing if all packages are installed.
set -euo pipefail

build_packages=(
  # package                    reason
  "g++                         C++20 compiler"
  "cmake                       configures the build"
  "ninja-build                 runs the build"
  "ccache                      speeds up rebuilds, even in another clone of the repository"
  "pkg-config                  finds jemalloc, nghttp2, xxhash and libyaml, which have no CMake config files"
  "protobuf-compiler           generates message classes from protos/"
  "protobuf-compiler-grpc      generates gRPC stubs from protos/"
  "libprotobuf-dev             protobuf runtime"
  "libgrpc++-dev               gRPC for synodctl and for the balancer's control plane and admin service"
  "libabsl-dev                 Status, strings, time, hash maps, mutexes with annotations"
  "librocksdb-dev              storage engine; takes snapshots with hard links and defragments online"
  "libssl-dev                  TLS, and SHA-1 for cluster IDs"
  "libcrypt-dev                bcrypt for user passwords"
  "openssl                     generates certificates for local clusters and tests"
  "ca-certificates             public CAs for the container image"
  "libnghttp2-dev              HTTP/2 framing"
  "zlib1g-dev                  decompresses gRPC messages"
  "libxxhash-dev               checksums of log records"
  "nlohmann-json3-dev          configuration files and JSON output"
  "libyaml-dev                 reads etcd's YAML configuration file; etcd uses a port of this parser"
  "libcli11-dev                command-line parsing"
  "libspdlog-dev               asynchronous logging"
  "prometheus-cpp-dev          Prometheus metrics"
  "libboost1.81-dev            parses HTTP/1.1 requests (Beast; headers only)"
  "libgtest-dev                unit tests"
  "libgmock-dev                test matchers"
  "libjemalloc-dev             memory allocator; glibc malloc accounted for 20% of the time spent on writes"
  "curl                        health checks in the local cluster scripts and tests"
  "etcd-client                 etcdctl, used by the tutorial and the tests"
)

debian_packages=(
  "debhelper                   builds the Debian package"
)

test_packages=(
  "clang-16                    thread-safety analysis, which g++ lacks"
  "clang-format-16             checks the formatting of C++ sources"
  "libclang-rt-16-dev          libFuzzer and its sanitizers, for tests/fuzz.sh"
  "python3                     runs the commands in the operator's guide"
  "python3-grpcio              runs the Python programs in examples/"
  "python3-protobuf            runtime of their generated stubs"
  "iproute2                    connects the network namespaces in which the guide's commands run"
  "jq                          used by the commands in the operator's guide"
  "chromium                    renders the web console in tests/monitoring"
  "chromium-driver             lets those tests control Chromium"
  "fish                        tests synodctl shell completion"
  "zsh                         tests synodctl shell completion"
  "buildah                     builds the container image"
  "mmdebstrap                  creates a bare Debian root for tests/package"
  "systemd-container           boots that root with systemd-nspawn"
)

# These test dependencies are unpacked under build/third_party instead of being installed.
# Installing etcd-server, for example, would start a daemon on the balancer's port 2379. Each entry
# consists of the package, the executable that it provides ("-" if none), and the reason.
packages_to_unpack=(
  "etcd-server etcd            reference server for compatibility tests"
  "kubernetes-client kubectl   renders the manifests in deploy/kubernetes"
  "prometheus prometheus       tests the metrics, alert rules and dashboard; includes promtool"
)

analysis_packages=(
  "clang-tidy-16               static analysis, for tests/lint/tidy.sh"
  "gcovr                       coverage reports, for tests/coverage.sh"
)

kubernetes_packages=(
  "buildah                     builds images without a daemon"
  "containerd                  container runtime of the lab's machines"
  "runc                        starts containers for containerd"
  "containernetworking-plugins pod networks"
  "catatonit                   init process of the machines and of the pod sandboxes"
  "iproute2                    network namespaces and routes"
  "iptables                    Service addresses, for kube-proxy"
  "conntrack                   removes stale connections, for kube-proxy"
  "procps                      sysctl and pgrep"
  "jq                          reads the state of pods and balancers"
)

bench_packages=(
  "jq                          computes medians and ratios for the benchmark report"
)
bench_packages_to_unpack=(
  "haproxy haproxy             proxy for etcd in the benchmarks"
  "liblua5.3-0 -               HAProxy dependency"
  "libopentracing-c-wrapper0 - HAProxy dependency"
  "libopentracing1 -           HAProxy dependency"
  "nginx nginx                 proxy for etcd in the benchmarks"
)

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

fail() {
  echo "packages.sh: $*" >&2
  exit 1
}

as_root() {
  if [ "$(id -u)" = 0 ]; then
    "$@"
  elif command -v sudo > /dev/null; then
    sudo "$@"
  else
    fail "root privileges are required; run as root: apt-get install ${missing[*]}"
  fi
}

apt() {
  as_root env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 "$@"
}

install_missing() {
  local line log installed
  missing=()
  installed=$(dpkg-query -W -f='${db:Status-Status} ${Package}\n' 2> /dev/null || true)
  for line in "${build_packages[@]}"; do
    grep -qxF "installed ${line%% *}" <<< "$installed" || missing+=("${line%% *}")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  command -v apt-get > /dev/null ||
    fail "apt-get not found; install the equivalents of: ${missing[*]}"
  echo "installing ${#missing[@]} Debian packages: ${missing[*]}"
  log=$(mktemp)
  if ! { apt update && apt install -y --no-install-recommends "${missing[@]}"; } > "$log" 2>&1; then
    tail -n 5 "$log" >&2
    rm -f "$log"
    fail "could not install the packages; check the network and run: apt-get install ${missing[*]}"
  fi
  rm -f "$log"
}

unpack_packages() {
  local line package program scratch
  for line in "${packages_to_unpack[@]}"; do
    read -r package program _ <<< "$line"
    if command -v "$program" > /dev/null || [ -e "$root/build/third_party/$package.done" ]; then
      continue
    fi
    echo "unpacking Debian's $package into build/third_party"
    mkdir -p "$root/build/third_party"
    scratch=$(mktemp -d)
    if ! (cd "$scratch" && apt-get -qq download "$package" &&
      dpkg-deb -x "$package"_*.deb "$root/build/third_party") > "$scratch/log" 2>&1; then
      tail -n 3 "$scratch/log" >&2
      rm -rf "$scratch"
      fail "could not fetch $package; check the network and run: apt-get update"
    fi
    rm -rf "$scratch"
    touch "$root/build/third_party/$package.done"
  done
}

case "${1:-}" in
  build) install_missing ;;
  debian)
    build_packages+=("${debian_packages[@]}")
    install_missing
    ;;
  test)
    build_packages+=("${debian_packages[@]}" "${test_packages[@]}")
    install_missing
    unpack_packages
    ;;
  bench)
    build_packages+=("${bench_packages[@]}")
    packages_to_unpack+=("${bench_packages_to_unpack[@]}")
    install_missing
    unpack_packages
    ;;
  analysis)
    build_packages+=("${analysis_packages[@]}")
    install_missing
    ;;
  kubernetes)
    build_packages+=("${kubernetes_packages[@]}")
    install_missing
    ;;
  list)
    printf '%s\n' "${build_packages[@]}" "${debian_packages[@]}" "${test_packages[@]}" \
      "${packages_to_unpack[@]}" "${analysis_packages[@]}" "${bench_packages[@]}" \
      "${bench_packages_to_unpack[@]}" \
      "${kubernetes_packages[@]}"
    ;;
  *) fail "expected one of: build, debian, test, bench, analysis, kubernetes, list" ;;
esac
