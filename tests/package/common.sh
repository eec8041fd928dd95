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

# create_root SUITE DIRECTORY [MMDEBSTRAP_OPTION ...]
# Creates a Debian root that has only apt and the essential packages.
create_root() {
  rm -rf --one-file-system "$2"
  mkdir -p "$2"
  apt-config dump | grep -iE '^Acquire::(Check-|https?::Proxy)' > "$scratch/apt.conf" || true
  mmdebstrap --quiet --variant=apt --aptopt="$scratch/apt.conf" --dpkgopt=force-unsafe-io \
    "${@:3}" "$1" "$2"
}

# run_in_root DIRECTORY USER SCRIPT
# Runs a Bash script in a root, with a minimal environment. Its processes and mounts end with it.
# Unlike chroot, pivot_root lets the script create namespaces of its own.
run_in_root() {
  cp /etc/hosts /etc/resolv.conf "$1/etc/"
  # shellcheck disable=SC2016 # The inner shell expands the arguments.
  unshare --mount --pid --kill-child bash -ec '
    mount --bind "$1" "$1"
    cd "$1"
    mount -t proc proc proc
    mount --rbind /dev dev
    mount --rbind /sys sys
    pivot_root . mnt
    setpriv --reuid="$2" --regid="$(id -g "$2")" --clear-groups --reset-env bash -ec "$3"
    exit' - "$@"
}
