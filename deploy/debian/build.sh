#!/bin/bash
# Builds the Debian packages synod and synod-dbgsym (debug symbols).
#
#   deploy/debian/build.sh [OPTION ...]
#
#   --build-dir DIRECTORY   package the programs in an existing CMake build directory, instead of
#                           installing the build dependencies and building build/symbols
#   --output DIRECTORY      where to write the packages (default: build/debian)
#
# DEB_BUILD_OPTIONS and SOURCE_DATE_EPOCH have their usual meanings.
set -euo pipefail
umask 022

source_dir=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

source "$source_dir/deploy/libraries.sh"

fail() {
  echo "build.sh: $*" >&2
  exit 1
}

build_dir='' output=$source_dir/build/debian
while [ $# -gt 0 ]; do
  case $1 in
    --build-dir) build_dir=$(realpath -m "${2:?--build-dir requires a value}") ;;
    --output) output=${2:?--output requires a value} ;;
    -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "${BASH_SOURCE[0]}" ;;
    *) fail "unknown option $1; see --help" ;;
  esac
  shift 2
done

if [ -z "$build_dir" ]; then
  "$source_dir/deploy/packages.sh" debian
  "$source_dir/deploy/build.sh" symbols programs
  build_dir=$source_dir/build/symbols
fi
source "$source_dir/deploy/environment.sh"
[ -x "$build_dir/bin/synod-node" ] || fail "$build_dir/bin/synod-node not found; build it first"
command -v dh > /dev/null || fail "debhelper is not installed; run: deploy/packages.sh debian"
read -r _ release _ commit < <("$build_dir/bin/synod-node" --version | tr -d '()')

# debhelper writes next to the debian directory, so it works on a copy.
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$scratch/synod/licenses" "$output"
cp -r "$source_dir/deploy/debian" "$scratch/synod/"
maintainer=$(sed -n 's/^Maintainer: //p' "$source_dir/deploy/debian/control")
date=$(date -uR -d "@${SOURCE_DATE_EPOCH:-$(date +%s)}")
cat > "$scratch/synod/debian/changelog" << EOF
synod ($release) unstable; urgency=medium

  * Built from commit $commit. See CHANGELOG.md.

 -- $maintainer  $date
EOF

mapfile -t embedded < <(embedded_packages)
for package in "${embedded[@]}"; do
  cp "/usr/share/doc/$package/copyright" "$scratch/synod/licenses/$package"
done
copy_gcc_license "$scratch/synod/licenses/gcc"
# shellcheck disable=SC2016 # dpkg-query expands these fields.
SYNOD_EMBEDDED=$(dpkg-query -W -f '${source:Package} (= ${source:Version}), ' "${embedded[@]}")
SYNOD_LIBCURL=$(owners_of "$(libraries_of "$build_dir/bin/synodctl" | grep /libcurl)")
export SYNOD_EMBEDDED SYNOD_LIBCURL SYNOD_BUILD_DIR=$build_dir

if ! (cd "$scratch/synod" && DEB_RULES_REQUIRES_ROOT=no debian/rules binary) &> "$scratch/log"; then
  tail -n 20 "$scratch/log" >&2
  fail "packaging failed"
fi
for package in "$scratch"/*.deb; do
  mv "$package" "$output/"
  echo "built $output/${package##*/}"
done
