#!/bin/bash
# Prints the path of a program of the latest available etcd release, which it builds from the Go
# module. The build is cached. To force a rebuild, remove build/third_party/newest-etcd.
#
#   tests/bench/newest_etcd.sh              the server; without Go, falls back to Debian's package
#   tests/bench/newest_etcd.sh benchmark    etcd's load generator
#   tests/bench/newest_etcd.sh etcdctl      the client; likewise etcdutl
#   tests/bench/newest_etcd.sh etcd 3.5     the latest patch of an older release
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
version=${2:+v$2}
dir=$root/build/third_party/newest-etcd${version:+-$version}
program=${1:-etcd}
case $program in
  etcd) module=go.etcd.io/etcd/server/v3 package=$module ;;
  etcdctl | etcdutl) module=go.etcd.io/etcd/$program/v3 package=$module ;;
  benchmark) module=go.etcd.io/etcd/v3 package=$module/tools/benchmark ;;
  *) echo "newest_etcd.sh: unknown program '$program'; allowed: etcd, etcdctl, etcdutl, benchmark" >&2 &&
    exit 1 ;;
esac
PATH=$PATH:/usr/local/go/bin

build() {
  local wrapper=$dir/$program-module
  command -v go > /dev/null || { echo "building $package requires Go" >&2; return 1; }
  echo "building $package, which takes a few minutes" >&2
  rm -rf "$wrapper"
  mkdir -p "$wrapper"
  # Build from a wrapper module, because "go install" rejects the replace directives in etcd's
  # go.mod.
  (cd "$wrapper" && go mod init peer && go get "$module@${version:-latest}" &&
    go build -mod=mod -o "$program" "$package") > "$wrapper/log" 2>&1 ||
    { echo "build failed: $(tail -n 1 "$wrapper/log")" >&2; return 1; }
  mv "$wrapper/$program" "$dir/$program"
}

# Concurrent tests would delete each other's builds.
mkdir -p "$dir"
exec 9> "$dir/$program.lock"
flock 9
if [ -x "$dir/$program" ] || build; then
  echo "$dir/$program"
elif [ "$program" = etcd ] && [ -z "$version" ]; then
  echo "falling back to Debian's etcd" >&2
  PATH=$PATH:$root/build/third_party/usr/bin command -v etcd
else
  exit 1
fi
