#!/bin/bash
# Boots systemd in bare Debian 12 roots and runs pages of the operator's guide with the real package.
# Requires root. The first run downloads the root file system from Debian's mirror.
#
#   systemd.sh WORK_DIRECTORY [PAGE ...]
#
# WORK_DIRECTORY holds the package that debian.sh built. Without a PAGE, the script runs install.md
# on a machine that has only apt and systemd, and then machines.md.
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
require_root
[ -w /sys/fs/cgroup ] || [ -w /sys/fs/cgroup/systemd ] || skip "cannot create cgroups"

work_dir=$(realpath "$1")
shift
package=$(echo "$work_dir"/synod_*.deb)
depends=$(dpkg-deb --field "$package" Depends)
tools=curl,etcd-client,openssl # Used by the guide's commands.
bare=$work_dir/bare-root

# The machines have no route to the mirror, so the root contains the dependencies in apt's cache.
create_bare_root() {
  rm -f "$bare.packages"
  # shellcheck disable=SC2016 # mmdebstrap expands the variables.
  WANTED="$depends,$tools" create_root bookworm "$bare" --include=systemd --skip=cleanup/apt \
    --customize-hook='chroot "$1" apt-get -qq satisfy --download-only --no-install-recommends "$WANTED"'
  echo "$depends,$tools" > "$bare.packages"
}

# run_page PAGE LAYER
run_page() {
  echo "running ${1##*/}"
  "$source_dir/tests/guide/run.py" --root="$2:$bare" --programs="$scratch" "$1"
}

[ "$(cat "$bare.packages" 2> /dev/null)" = "$depends,$tools" ] || create_bare_root

mkdir -p "$scratch"/{copied/root,installed,work,merged}
cp "$package" "$scratch/copied/root/"
if [ $# = 0 ]; then
  run_page "$source_dir/docs/operating/install.md" "$scratch/copied"
  set -- "$source_dir/docs/operating/machines.md"
fi

# This installation runs without systemd, as it does when a machine image is built.
expect '*' unshare --mount bash -ec "
  mount -t overlay overlay '$scratch/merged' \
    -o 'lowerdir=$scratch/copied:$bare,upperdir=$scratch/installed,workdir=$scratch/work'
  chroot '$scratch/merged' apt-get -qq install --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
    '/root/${package##*/}' ${tools//,/ }"
for page; do run_page "$page" "$scratch/installed"; done
