#!/bin/bash
# Assembles the file system of the container image. Must run on the Debian system that built the
# programs, because it copies the shared libraries from there.
#
#   deploy/docker/make-root.sh PROGRAM_DIRECTORY OUTPUT_DIRECTORY
#
# OUTPUT_DIRECTORY/system becomes /, owned by root. OUTPUT_DIRECTORY/state becomes /var/lib, owned
# by the user that runs the programs.
set -euo pipefail
umask 022

source_dir=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
programs=("${1:?usage: make-root.sh PROGRAM_DIRECTORY OUTPUT_DIRECTORY}"/{synod-node,synod-balancer,synodctl,synod-bench})
output=${2:?usage: make-root.sh PROGRAM_DIRECTORY OUTPUT_DIRECTORY}
root=$output/system

source "$source_dir/deploy/libraries.sh"

fail() {
  echo "make-root.sh: $*" >&2
  exit 1
}

# Copies files to the same paths in the image. Symbolic links become regular files.
copy() { cp --dereference --parents --target-directory="$root" "$@"; }

# Adds the licenses of the given packages, and their entries in the dpkg database. Vulnerability
# scanners read status.d in images that have no package manager.
describe_packages() {
  local package copyright
  for package; do
    copyright=/usr/share/doc/$package/copyright
    [ -e "$copyright" ] || fail "$copyright is missing; build on a system that keeps license files"
    copy "$copyright"
  done
  dpkg-query --status "$@" |
    awk -v RS= -v directory="$root/var/lib/dpkg/status.d" '{ print > (directory "/" $2) }'
}

install -d "$root"/{etc/ssl/certs,usr/lib/ssl,usr/local/bin,var/lib/dpkg/status.d}
install -d -m 1777 "$root/tmp" "$root/var/tmp"
install -d -m 700 "$output/state/synod"
install --strip --target-directory="$root/usr/local/bin" "${programs[@]}"
install -D -m 644 "$source_dir/LICENSE" "$root/usr/share/doc/synod/copyright"

linkage=$(libraries_of "${programs[@]}") || fail "the programs were built on another system"
mapfile -t libraries <<< "$linkage"
for library in "${libraries[@]}"; do
  if is_gcc_runtime "$library"; then
    install --strip -m 644 --target-directory="$root/usr/lib" "$library"
  else
    copy "$library"
  fi
done
copy_gcc_license "$root/usr/share/doc/gcc/copyright"
copy /etc/os-release /etc/debian_version /usr/share/common-licenses/*

# The bundle in /etc/ssl is not used, because it may contain private CAs of the build machine.
cat /usr/share/ca-certificates/mozilla/*.crt > "$root/etc/ssl/certs/ca-certificates.crt"
ln -s /etc/ssl/certs/ca-certificates.crt "$root/usr/lib/ssl/cert.pem"

packages=$(owners_of "${libraries[@]}" && embedded_packages)
# shellcheck disable=SC2086 # One argument per package.
describe_packages $packages base-files ca-certificates

# Both lookup methods are built into the C library.
echo 'hosts: files dns' > "$root/etc/nsswitch.conf"
printf '%s\n' root:x:0:0::/:/sbin/nologin synod:x:65532:65532::/var/lib/synod:/sbin/nologin \
  > "$root/etc/passwd"
printf '%s\n' root:x:0: synod:x:65532: > "$root/etc/group"
