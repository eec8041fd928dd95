#!/bin/bash
# Builds the archive, and runs a cluster from it as an ordinary user in bare Debian 12 and 13 roots.
# Requires root.
#
#   archive.sh PROGRAM_DIRECTORY
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
require_root

"$source_dir/deploy/archive/build.sh" --programs "$1" --output "$scratch"
for suite in bookworm trixie; do
  create_root "$suite" "$scratch/root"
  cp "$scratch"/*.tar.gz "$scratch/root/tmp/"
  # The data must survive a move of the directory, and the path may contain spaces.
  expect '*Synod is up.*Synod is up.*hello*Healthy*' run_in_root "$scratch/root" nobody '
    cd /tmp
    tar -xf synod-*.tar.gz
    mv synod-*/ first
    export SYNODCTL_ENDPOINTS=127.0.0.1:2279
    SYNOD_PORT=2279 first/up.sh
    first/bin/synodctl put greeting hello
    first/down.sh
    mv first "second place"
    cd "second place"
    ./up.sh
    bin/synodctl get greeting --print-value-only | grep -x hello
    bin/synod-bench --endpoints=$SYNODCTL_ENDPOINTS --rate=100 --duration=1s
    bin/synodctl doctor
    ./down.sh --wipe'
  echo "passed on $suite"
done
