#!/bin/bash
# Runs the package `common` of etcd's end-to-end tests against synod-node from build/release.
# Requires Go, and root for a private network namespace, because the tests use fixed ports.
#
#   tests/release/etcd_common.sh [REGEX]      run the matching tests (default: all)
#
# Each test writes its output to build/etcd-common/logs/TEST.log.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

version=3.7.5
module=go.etcd.io/etcd/tests/v3
dir=$PWD/build/etcd-common
bin=$dir/$version

declare -A exceptions=(
  [TestAuthAlarm]="expects NOSPACE to stay disarmed while the database exceeds its quota"
  [TestAuthority]="reads the debug log of Go's HTTP/2 server"
  [TestVerifyHashKVAfterCompactAndDefrag]="expects HashKV to return a hash from before a compaction"
)

if [ ! -x "$bin/common.test" ]; then
  mkdir -p "$bin"
  [ -e "$bin/go.mod" ] || go -C "$bin" mod init common
  go -C "$bin" get "$module@v$version"
  go -C "$bin" build -mod=mod -o etcdctl go.etcd.io/etcd/etcdctl/v3
  go -C "$bin" test -mod=mod -c -vet=off -tags e2e -o common.test "$module/common"
fi

# The tests choose their flags by the version that the program prints.
cat > "$bin/etcd" << END
#!/bin/sh
[ "\$1" != --version ] || exec echo "etcd Version: $version"
exec "$PWD/build/release/bin/synod-node" "\$@"
END
chmod +x "$bin/etcd"

# The tests expect their certificates in ../fixtures.
ln -sfn "$(go -C "$bin" list -m -f '{{.Dir}}' "$module")/fixtures" "$dir/fixtures"
mkdir -p "$dir/logs"
cd "$dir/logs"

# Each test has its own process, because a failing test may panic and leave servers behind.
run_test() {
  unshare --net --pid --kill-child --mount-proc sh -c 'ip link set lo up && "$@"' - \
    "$bin/common.test" -bin-dir "$bin" -test.v -test.timeout 15m -test.run "^$1\$" &> "$1.log" &&
    grep -q "^--- PASS: $1 " "$1.log"
}

passed=0 excepted=0 failed=0
for name in $("$bin/common.test" -test.list "${1:-.}"); do
  if [ -n "${exceptions[$name]:-}" ]; then
    excepted=$((excepted + 1))
    echo "not run  $name: ${exceptions[$name]}"
  elif run_test "$name"; then
    passed=$((passed + 1))
    echo "passed   $name"
  elif grep -q "^--- SKIP: $name " "$name.log"; then
    excepted=$((excepted + 1))
    echo "not run  $name: skipped by etcd"
  else
    failed=$((failed + 1))
    echo "FAILED   $name; see $PWD/$name.log"
  fi
done
echo "$passed passed, $failed failed, $excepted not run"
[ "$passed" -gt 0 ] && [ "$failed" = 0 ]
