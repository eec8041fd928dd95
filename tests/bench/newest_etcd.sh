#!/bin/bash
# Prints the path of the latest available etcd binary. Builds etcd from its Go module if Go is
# installed, and otherwise falls back to the Debian package unpacked by deploy/packages.sh. The
# build is cached. To force a rebuild, remove build/third_party/newest-etcd.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
dir=$root/build/third_party/newest-etcd
module=go.etcd.io/etcd/server/v3
PATH=$PATH:/usr/local/go/bin

build() {
  command -v go > /dev/null || return 1
  echo "building the newest etcd, which takes a few minutes" >&2
  rm -rf "$dir"
  mkdir -p "$dir"
  # Build from a wrapper module, because "go install" rejects the replace directives in etcd's
  # go.mod.
  (cd "$dir" && go mod init peer && go get $module@latest && go build -o etcd.new $module) \
    > "$dir/log" 2>&1 || { echo "build failed: $(tail -n 1 "$dir/log")" >&2; return 1; }
  mv "$dir/etcd.new" "$dir/etcd"
}

if [ -x "$dir/etcd" ] || build; then
  echo "$dir/etcd"
else
  echo "falling back to Debian's etcd" >&2
  PATH=$PATH:$root/build/third_party/usr/bin command -v etcd
fi
