#!/bin/bash
# Upgrades a cluster under load from an earlier release to the working tree, rolls it back, upgrades
# it again and finalizes the upgrade (rolling_upgrade_test.cc). That release must be 2.1 or later.
#
#   tests/upgrade/run.sh COMMIT            builds COMMIT in build/upgrade/, or reuses that build
#   tests/upgrade/run.sh --programs=DIR    uses the earlier release's programs in DIR
#
# Further arguments are passed to the test program, for example --gtest_repeat=10.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
programs=(synod-node synod-balancer synodctl)

fail() {
  echo "run.sh: $*" >&2
  exit 1
}

# Builds the programs of a commit with that commit's own scripts, and sets old_bin_dir.
build_commit() {
  local commit source
  commit=$(git -C "$root" rev-parse --quiet --verify "$1^{commit}") ||
    fail "'$1' is not a commit; in a shallow clone, run 'git fetch --unshallow' first"
  source=$root/build/upgrade/$commit
  if [ ! -d "$source" ]; then
    rm -rf "$source.partial"
    mkdir -p "$source.partial"
    git -C "$root" archive "$commit" | tar -x -C "$source.partial"
    mv "$source.partial" "$source"
  fi
  echo "building the earlier release in $source"
  "$source/deploy/packages.sh" build
  SYNOD_COMMIT=$commit "$source/deploy/build.sh" release "${programs[@]}"
  old_bin_dir=$source/build/release/bin
}

case ${1:-} in
  -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "${BASH_SOURCE[0]}" ;;
  --programs=?*) old_bin_dir=$(realpath -m "${1#--programs=}") ;;
  '' | -*) fail "usage: tests/upgrade/run.sh COMMIT | --programs=DIR" ;;
  *) build_commit "$1" ;;
esac
shift
for program in "${programs[@]}"; do
  [ -x "$old_bin_dir/$program" ] || fail "$old_bin_dir/$program does not exist"
done

preset=${SYNOD_PRESET:-release}
"$root/deploy/packages.sh" test
"$root/deploy/build.sh" "$preset" upgrade_test
# The tests of the finalization are skipped (77) if both releases have the same cluster version.
SYNOD_OLD_BIN_DIR=$old_bin_dir \
  "$root/build/$preset/tests/upgrade_tests" rolling_upgrade_test.cc "$@" || [ $? = 77 ]
