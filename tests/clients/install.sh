#!/bin/bash
# Installs the pinned client libraries for a toolchain into build/clients/TOOLCHAIN and builds the
# test programs that use them. CTest runs this script before the client tests.
#
#   tests/clients/install.sh go|java|kubernetes|node|python|rust
#
# If the toolchain is missing, the script prints a message and the tests are skipped. Packages are
# downloaded through the registries and proxies that are configured for the toolchain. The result
# is also kept in ~/.cache/synod, where other clones with the same sources find it.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$root/tests/clients"
toolchain=${1:?usage: install.sh go, java, kubernetes, node, python or rust}
target=$root/build/clients/$toolchain
log=$target.log

# Each has_* function checks that a usable version of the toolchain is installed.
has_go() { go -C go list -m && go version; }
has_java() { javac -version && mvn -version > /dev/null; }
has_kubernetes() { has_go; }
has_node() { node --version && npm --version; }
has_python() { python3 -m pip --version; }
has_rust() { cargo --version; }

# Prints a hash of the sources and of the toolchain's version, which has_* has written to the log.
input_hash() {
  find "${toolchain/kubernetes/go}" install.sh interop.proto -type f -exec sha256sum {} + |
    sort | cat - "$log" | sha256sum | cut -c 1-16
}

install_go() {
  cd go
  go build -o "$1/etcd_client" .
  go build -o "$1/etcd_client-3.5.0" -modfile=client-3.5.0.mod .
  go build -o "$1" ./apiload ./availability ./backend ./compatibility
  go build -o "$1/etcd" go.etcd.io/etcd/server/v3
  go build -o "$1/etcdctl" go.etcd.io/etcd/etcdctl/v3
  go build -o "$1/etcdutl" go.etcd.io/etcd/etcdutl/v3
  go build -o "$1/grpcurl" github.com/fullstorydev/grpcurl/cmd/grpcurl
  go build -o "$1/interop_client" google.golang.org/grpc/interop/client
}

# An API server takes longer to compile than all other Go programs together.
install_kubernetes() {
  go -C go build -o "$1" ./kubernetes
}

install_java() {
  mvn -B -q -f java/pom.xml dependency:copy-dependencies "-DoutputDirectory=$1"
  javac --release 25 -cp "$1/*" -d "$1" java/*.java
}

install_node() {
  cp node/* "$1"
  npm ci --ignore-scripts --prefix "$1"
}

install_rust() {
  cargo build --locked --manifest-path rust/Cargo.toml --target-dir "$target.objects"
  cp "$target.objects/debug/rust_client" "$1/etcd_client"
}

install_python() {
  python3 -m pip install --target "$1" -r python/requirements.txt
  protoc --python_out="$1" interop.proto
}

report_failure() {
  [ $? = 0 ] && return
  tail -n 20 "$log" >&2
  echo "install.sh: failed to install the $toolchain clients; see $log" >&2
}

mkdir -p "${target%/*}"
rm -rf "$target"
if ! "has_$toolchain" > "$log" 2>&1; then
  echo "$toolchain not found; skipping its client tests: $(tail -n 1 "$log")"
  exit
fi

cache=${XDG_CACHE_HOME:-$HOME/.cache}/synod/clients/$toolchain
mkdir -p "$cache"
exec 9< "$cache"
flock 9
entry=$cache/$(input_hash)
if [ ! -d "$entry" ]; then
  rm -rf "${cache:?}"/*
  mkdir "$entry.new"
  trap report_failure EXIT
  ("install_$toolchain" "$entry.new") >> "$log" 2>&1 9<&-
  mv "$entry.new" "$entry"
fi
cp -a "$entry" "$target"
