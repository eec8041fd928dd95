#!/bin/bash
# Runs etcd's Go, Java and Python clients against a cluster while its members fail, checks what the
# clients observed, and prints a Markdown table. See "Clients under faults" in
# docs/internals/testing.md.
#
#   tests/bench/faults.sh [--seconds 300] [--bin DIR] [--tls] [--token-ttl 10s] synod|etcd|haproxy...
#
#   synod     three Synod nodes behind two balancers
#   etcd      three etcd members, to which the clients connect directly
#   haproxy   three etcd members behind two HAProxy instances
#
# --bin is the directory of the Synod programs (default: build/release/bin). --tls enables TLS for
# clients and authentication, with tokens that expire after --token-ttl. The script requires Go,
# Java, Maven and pip.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
output=$root/build/bench/faults

for toolchain in go java python; do
  "$root/tests/clients/install.sh" $toolchain >&2
  [ -d "$root/build/clients/$toolchain" ] || {
    echo "faults.sh: the $toolchain toolchain is required" >&2
    exit 1
  }
done
if [[ " $* " == *" haproxy "* ]]; then
  "$root/deploy/packages.sh" bench >&2
  PATH=$PATH:$root/build/third_party/usr/sbin:/usr/sbin
  LD_LIBRARY_PATH=${LD_LIBRARY_PATH:+$LD_LIBRARY_PATH:}$root/build/third_party/usr/lib/$(uname -m)-linux-gnu
  export LD_LIBRARY_PATH
fi

mkdir -p "$output"
go build -C "$root/tests/bench/faults" -o "$output/faults" .
if [ "$root/tests/bench/faults/Callers.java" -nt "$output/Callers.class" ]; then
  javac -cp "$root/build/clients/java/*" -d "$output" "$root/tests/bench/faults/Callers.java"
fi
exec "$output/faults" --root "$root" "$@"
