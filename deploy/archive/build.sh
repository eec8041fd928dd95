#!/bin/bash
# Builds synod-RELEASE-linux-ARCHITECTURE.tar.gz, which runs wherever it is unpacked. It contains
# the four programs, their libraries, the documents, and scripts that run a local cluster. The
# target machine needs a glibc that is at least as recent as this machine's.
#
#   deploy/archive/build.sh [OPTION ...]
#
#   --programs DIRECTORY   use programs that were built on this machine, instead of installing the
#                          build dependencies and building build/release
#   --output DIRECTORY     where to write the archive (default: build/archive)
set -euo pipefail
shopt -s inherit_errexit
umask 022

source_dir=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
source "$source_dir/deploy/libraries.sh"

fail() {
  echo "build.sh: $*" >&2
  exit 1
}

programs='' output=$source_dir/build/archive
while [ $# -gt 0 ]; do
  case $1 in
    --programs | --output) declare "${1#--}=${2:?$1 requires a value}" ;;
    -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "${BASH_SOURCE[0]}" ;;
    *) fail "unknown option $1; see --help" ;;
  esac
  shift 2
done

if [ -z "$programs" ]; then
  "$source_dir/deploy/packages.sh" archive
  "$source_dir/deploy/build.sh" release programs
  programs=$source_dir/build/release/bin
fi
[ -x "$programs/synod-node" ] || fail "$programs/synod-node not found; build the programs first"
command -v patchelf > /dev/null || fail "patchelf is not installed; run: deploy/packages.sh archive"
read -r _ release _ < <("$programs/synod-node" --version)

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
name=synod-$release-linux-$(uname -m)
root=$scratch/$name
mkdir -p "$root"/{bin,lib,licenses} "$output"
install --strip -t "$root/bin" "$programs"/{synod-node,synod-balancer,synodctl,synod-bench}

# The C library must match the target's dynamic loader and name service modules, so it is left out.
linkage=$(libraries_of "$root"/bin/*) || fail "the programs were built on another system"
mapfile -t libraries < <(grep -vFf <(dpkg-query -L libc6 | grep -oP '/[^/]+\.so\.\d+$') <<< "$linkage")
install --strip -m 644 -t "$root/lib" "${libraries[@]}"
# Unlike DT_RUNPATH, DT_RPATH also applies to the dependencies of the libraries.
# shellcheck disable=SC2016 # The dynamic loader expands $ORIGIN.
patchelf --force-rpath --set-rpath '$ORIGIN/../lib' "$root"/bin/*

packages=$(owners_of "${libraries[@]}" && embedded_packages)
for package in $packages; do
  cp "/usr/share/doc/$package/copyright" "$root/licenses/$package"
  dpkg-query --show "$package" >> "$root/licenses/VERSIONS"
done
copy_gcc_license "$root/licenses/gcc"
cp -rL /usr/share/common-licenses "$root/licenses/"

tar -C "$source_dir" -c --exclude-from="$source_dir/examples/.gitignore" \
  CHANGELOG.md CONTRIBUTING.md LICENSE README.md SECURITY.md deploy/{helm,monitoring} docs examples \
  protos | tar -C "$root" -x
cp "$source_dir"/deploy/local/*.sh "$root"
# Adapts the help texts and the tutorials to the archive's layout.
sed -i 's,deploy/local/,./,g; /^#/s,build/local,data,g' "$root"/*.sh
sed -i 's,deploy/local/,./,g; s,build/local,data,g; s,build/release/bin,bin,g' \
  "$root"/{.,examples,examples/*}/README.md "$root"/docs/introduction/tour.md
sed -i -e "/^## Quick start/r $source_dir/deploy/archive/quick-start.txt" \
  -e '/^## Quick start/,/^```/{/^## \|^```/!d}' -e '/^## Test and deploy/,/^!/{/^!/!d}' \
  "$root/README.md"

tar -C "$scratch" --sort=name --owner=0 --group=0 -czf "$output/$name.tar.gz" "$name"
echo "built $output/$name.tar.gz"
