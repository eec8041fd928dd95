# shellcheck shell=bash
# Sourced by the tests in this directory.
set -euo pipefail

# shellcheck disable=SC2034 # Used by the tests.
source_dir=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
scratch=$(mktemp -d)
trap 'rm -rf --one-file-system "$scratch"' EXIT

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

skip() {
  echo "skipped ${0##*/}: $*"
  exit 77 # See synod_command_test in cmake/SynodTesting.cmake.
}

# expect PATTERN COMMAND ...: COMMAND must succeed, and all of its output must match the glob.
expect() {
  local output
  output=$("${@:2}" 2>&1) || fail "${*:2}: $output"
  # shellcheck disable=SC2053 # The pattern is a glob.
  [[ $output = $1 ]] || fail "${*:2}: expected '$1', got '$output'"
}

require_root() {
  [ "$(id -u)" = 0 ] || skip "requires root"
  unshare --mount --net --pid --fork true || skip "cannot create namespaces"
}
