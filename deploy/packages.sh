#!/bin/bash
# Lists the packages that Synod needs, with the reason for each, and installs any that are missing.
#
#   deploy/packages.sh GROUP...    provide the packages of these groups, and those of "build"
#   deploy/packages.sh list        print all groups with their packages
#
# Missing packages are installed with apt, which requires root or sudo. If that is not possible,
# the "build" group is also satisfied by libraries that CMake finds, or by the conda environment in
# environment.yml. toolchain.sh provides GCC, CMake and Python. Prints nothing if all is present.
#
# An entry may list alternatives and minimum versions, as in "a>=2|b". Apt picks one that it offers.
# shellcheck disable=SC2034 # The arrays are accessed by name.
set -euo pipefail

groups=(build clang tour python test full lint debian archive package analysis models arm64
  kubernetes applications bench)

# Needed to build the programs and to run the quick tests.
build_packages=(
  # package                    reason
  "libc6-dev                   C library"
  "binutils                    archiver and linker"
  "ninja-build                 runs the build"
  "pkgconf|pkg-config          finds the libraries that have no CMake config files"
  "protobuf-compiler           generates message classes from protos/"
  "protobuf-compiler-grpc      generates gRPC stubs from protos/"
  "libprotobuf-dev             protobuf runtime"
  "libgrpc++-dev               gRPC for synodctl and for the balancer's control plane and admin service"
  "libabsl-dev                 Status, strings, time, hash maps, mutexes with annotations"
  "librocksdb-dev              storage engine; takes snapshots with hard links and defragments online"
  "libssl-dev                  TLS, and SHA-1 for cluster IDs"
  "libcrypt-dev                bcrypt for user passwords"
  "openssl                     generates passwords in the examples, and inspects certificates in tests"
  "ca-certificates             public CAs for the container image"
  "libnghttp2-dev              HTTP/2 framing"
  "zlib1g-dev                  decompresses gRPC messages"
  "libxxhash-dev               checksums of log records"
  "liblz4-dev                  compresses values"
  "libisal-dev                 CRC-32C of snapshots, with the processor's instructions"
  "libcurl4-openssl-dev|libcurl4-gnutls-dev sends synodctl's HTTP and S3 requests"
  "libsodium-dev               encrypts backups"
  "libzstd-dev                 compresses backups"
  "nlohmann-json3-dev          configuration files and JSON output"
  "libyaml-dev                 reads etcd's YAML configuration file; etcd uses a port of this parser"
  "libcli11-dev                command-line parsing"
  "libspdlog-dev               asynchronous logging"
  "prometheus-cpp-dev          Prometheus metrics"
  "libboost-dev>=1.81|libboost1.81-dev parses HTTP/1.1, UTF-8 and S3's XML (headers only)"
  "libgtest-dev                unit tests"
  "libgmock-dev                test matchers"
  "curl                        calls the HTTP endpoints in tests and in the tour"
  "libjemalloc-dev             memory allocator; glibc malloc accounted for 20% of the time spent on writes"
)

# Installed with the "build" group if apt offers them. Without them, the build uses GCC.
clang_packages=(
  "clang-22                    compiles Synod much faster than GCC, and checks the use of mutexes"
  "lld-22                      links much faster than GNU ld"
)

# Used by docs/introduction/tour.md. up.sh installs these if it can.
tour_packages=(
  "etcd-client                 etcdctl"
)

# The default tier of tests/run.sh.
test_packages=(
  "${tour_packages[@]}"
  "git                         creates the repositories that test the embedded commit"
  "python3                     runs the stand-in for systemctl on the guide's machines"
  "iproute2                    connects the network namespaces in which the guide's commands run"
  "mount                       creates the file systems of those commands"
  "procps                      used by those commands"
  "jq                          used by those commands"
  "libseccomp2                 lets tests/syscalls fail system calls"
  "xz-utils                    unpacks the data directories of earlier releases"
  "tzdata                      time zones for the tests of time parsing"
)

# The packages in a *_unpacked list are unpacked under build/third_party instead of being installed.
# Installing etcd-server, for example, would start a daemon on the balancer's port 2379. Each entry
# consists of the package, the executable that it provides ("-" if none), and the reason.
test_unpacked=(
  "etcd-server etcd            reference server for compatibility tests"
)

# Added by tests/run.sh --full.
full_packages=(
  "chromium                    renders the web console in tests/monitoring"
  "chromium-driver             lets those tests control Chromium"
  "fish                        tests synodctl shell completion"
  "zsh                         tests synodctl shell completion"
)
full_unpacked=(
  "kubectl|kubernetes-client kubectl renders the manifests in deploy/kubernetes"
  "prometheus prometheus       tests the metrics and the dashboard"
  "promtool|prometheus promtool tests the alert rules"
)

# Debian 12 and 13 both offer Clang 22, so the same formatting is accepted on both.
lint_packages=(
  "${clang_packages[@]}"
  "clang-format-22             checks the formatting of C++ sources"
  "clang-tidy-22               static analysis of C++ sources"
  "shellcheck                  static analysis of shell scripts"
)

debian_packages=(
  "debhelper                   builds the Debian package"
)

archive_packages=(
  "patchelf                    makes the programs load the libraries in the archive"
)

# The tests in tests/package, and the builds on other systems.
package_packages=(
  "${debian_packages[@]}"
  "${archive_packages[@]}"
  "buildah                     builds the container image"
  "podman                      runs the container image"
  "podman-compose              starts deploy/docker/compose.yaml"
  "runc                        starts its containers; crun rejects hybrid cgroups"
  "aardvark-dns                resolves the names of its containers"
  "netavark                    connects its containers"
  "iptables                    publishes its ports"
  "mmdebstrap                  creates bare Debian roots"
  "debian-archive-keyring      verifies their packages"
  "systemd-container           boots such a root with systemd-nspawn"
)

analysis_packages=(
  "${lint_packages[@]}"
  "libclang-rt-22-dev          AddressSanitizer, UBSan and libFuzzer"
  "dpkg-dev                    unpacks Abseil's sources, for ThreadSanitizer"
  "gcovr                       coverage reports, for tests/coverage.sh"
)

models_packages=(
  "spin                        checks the protocol models in tests/models"
)

arm64_packages=(
  "${clang_packages[@]}"
  "mmdebstrap                  unpacks Debian's arm64 libraries"
  "debian-archive-keyring      verifies their packages"
  "qemu-user                   runs arm64 programs"
)

kubernetes_packages=(
  "${tour_packages[@]}"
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

applications_packages=(
  "libpq5                      PostgreSQL dependency"
  "libxml2                     PostgreSQL dependency"
  "tzdata                      PostgreSQL dependency"
)
applications_unpacked=(
  "postgresql-15 -             the database that Patroni manages"
  "postgresql-client-15 -      copies the primary to a replica"
)

bench_packages=(
  "${tour_packages[@]}"
  "jq                          computes medians and ratios for the benchmark report"
  "iproute2                    sets up the network namespace of a benchmark"
  "time                        reports the peak memory of a command"
)
bench_unpacked=(
  "${test_unpacked[@]}"
  "haproxy haproxy             proxy that the benchmarks compare with the balancer"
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

# entries_of KIND GROUP...
# Prints the entries of the arrays GROUP_KIND, one per line.
entries_of() {
  local group array entry
  for group in "${@:2}"; do
    array="${group}_$1[@]"
    for entry in "${!array}"; do echo "$entry"; done
  done
}

as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}

can_install() { command -v apt-get > /dev/null && as_root true 2> /dev/null; }

apt() {
  as_root env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 "$@"
}

# Prints the packages of the given groups as a Debian dependency list.
dependencies() {
  entries_of packages "$@" | awk '!seen[$1]++ { printf "%s%s", n++ ? ", " : "", $1 }' |
    sed 's/>=\([0-9.]*\)/ (>= \1)/g; s/|/ | /g'
}

# Returns true if apt would install nothing for the given groups.
is_installed() {
  local plan
  plan=$(apt-get -qq --simulate satisfy --no-install-recommends "$(dependencies "$@")" 2>&1) &&
    ! grep -q '^Inst ' <<< "$plan"
}

# Installs the given groups. Returns false if apt is unavailable or fails.
install_with_apt() {
  can_install || return
  echo "installing the missing packages of these groups: $*"
  if ! { apt update && apt satisfy -y --no-install-recommends "$(dependencies "$@")"; } \
    &> "$scratch/log"; then
    tail -n 5 "$scratch/log" >&2
    return 1
  fi
}

# Prints how to install the given groups.
advice() {
  if command -v apt-get > /dev/null; then
    echo "run as root: apt-get update && apt-get satisfy '$(dependencies "$@")'"
  else
    echo "install the equivalents of these Debian packages: $(dependencies "$@")"
  fi
}

# Provides the "build" group without apt.
provide_build_dependencies() {
  local client prefix=$root/build/conda environment=$root/deploy/environment.yml
  if [ -e "$prefix/environment.yml" ]; then
    ! cmp -s "$environment" "$prefix/environment.yml" || return 0
  elif [ -e "$root/build/release/build.ninja" ] ||
    cmake -G Ninja -S "$root" -B "$scratch/probe" &> "$scratch/log"; then
    return
  fi
  client=$(type -P "${MAMBA_EXE:-}" micromamba mamba "${CONDA_EXE:-}" conda | sed -n 1p) || true
  if [ -z "$client" ]; then
    grep -s -m 1 -A 3 'CMake Error' "$scratch/log" >&2 || true
    fail "install micromamba, mamba or conda, or $(advice build)"
  fi
  echo "installing the compiler and the libraries from conda-forge into build/conda"
  rm -rf "$prefix"
  if ! "$client" env create --yes --prefix "$prefix" --file "$environment" &> "$scratch/log"; then
    tail -n 5 "$scratch/log" >&2
    fail "could not create the environment in deploy/environment.yml; check the network"
  fi
  cp "$environment" "$prefix/" # Marks the environment as complete.
}

# Creates the virtual environment in which the tests and the chat example run Python. The group
# "python" has nothing else.
provide_python() {
  local prefix=$root/build/python requirements=$root/examples/requirements.txt
  if cmp -s "$requirements" "$prefix/requirements.txt" && [ -x "$prefix/bin/python3" ]; then
    return
  fi
  rm -rf "$prefix"
  "$root/deploy/toolchain.sh" python3
  echo "installing the packages in examples/requirements.txt into build/python"
  if ! { PATH=$root/build/toolchain/bin:$PATH python3 -m venv "$prefix" &&
    "$prefix/bin/python3" -m pip install -r "$requirements"; } &> "$scratch/log"; then
    tail -n 5 "$scratch/log" >&2
    fail "could not create build/python; check the network"
  fi
  cp "$requirements" "$prefix/" # Marks the environment as complete.
}

# Downloads the first of the given packages that apt offers into $scratch.
download() {
  local package
  for package; do
    ! (cd "$scratch" && apt-get -qq download "$package") &> "$scratch/log" || return 0
  done
  return 1
}

unpack_packages() {
  local alternatives program marker target=$root/build/third_party
  while read -r -u 3 alternatives program _; do
    marker=$target/${alternatives%%|*}.done
    if PATH=$PATH:$target/usr/bin type -P -- "$program" > /dev/null || [ -e "$marker" ]; then
      continue
    fi
    echo "unpacking ${alternatives%%|*} into build/third_party"
    # shellcheck disable=SC2086 # One argument per alternative.
    if ! { download ${alternatives//|/ } ||
      { can_install && apt update && download ${alternatives//|/ }; }; }; then
      tail -n 3 "$scratch/log" >&2
      fail "could not download $alternatives; check the network and run: apt-get update"
    fi
    mkdir -p "$target"
    dpkg-deb -x "$scratch"/*.deb "$target"
    rm "$scratch"/*.deb
    touch "$marker"
  done 3< <(entries_of unpacked "$@")
}

if [[ $* = -h || $* = --help ]]; then
  exec sed -n '2,/^# shellcheck/{/shellcheck/!s/^# \{0,1\}//p}' "${BASH_SOURCE[0]}"
elif [ "$*" = list ]; then
  for group in "${groups[@]}"; do
    echo "$group:"
    { entries_of packages "$group" && entries_of unpacked "$group"; } | sed 's/^/  /'
  done
  exit
fi
required_groups=()
for group in "${@:-}"; do
  [[ " ${groups[*]} " = *" $group "* ]] || fail "expected 'list' or any of: ${groups[*]}"
  [[ $group = build || $group = tour || $group = python ]] || required_groups+=("$group")
done
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# An existing build directory keeps its compiler.
if [[ -z ${CXX:-} && ! -e $root/build/release/build.ninja ]] && ! is_installed clang; then
  install_with_apt build clang "$@" 2> /dev/null ||
    echo "Clang 22 cannot be installed; the build takes longer with GCC"
fi
if ! is_installed build "$@" && ! install_with_apt build "$@"; then
  if [ ${#required_groups[@]} != 0 ] && ! is_installed "${required_groups[@]}"; then
    command -v apt-get > /dev/null || fail "only up.sh and tests/run.sh --quick work without apt"
    fail "packages are missing; $(advice build "$@")"
  fi
fi
if is_installed build; then
  "$root/deploy/toolchain.sh" g++ cmake
else
  provide_build_dependencies
fi
[[ " $* " != *" test "* && " $* " != *" python "* ]] || provide_python
unpack_packages "$@"
