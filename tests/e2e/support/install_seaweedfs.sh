#!/bin/bash
# Installs the S3 server of the tests from conda-forge into build/third_party/seaweedfs.
#
# Exits with code 77 if micromamba is missing.
set -euo pipefail
prefix=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)/build/third_party/seaweedfs
package=seaweedfs=4.18

mkdir -p "$(dirname "$prefix")"
exec 9> "$prefix.lock"
flock 9 # Several tests may start at the same time.
[ ! -e "$prefix/$package.done" ] || exit 0
if ! command -v micromamba > /dev/null; then
  echo "install_seaweedfs.sh: micromamba not found; it is needed to install $package" >&2
  exit 77
fi
micromamba create -q -y -p "$prefix" -c conda-forge "$package"
touch "$prefix/$package.done"
