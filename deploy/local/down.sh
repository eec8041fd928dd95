#!/bin/bash
# Stops the processes started by up.sh.
#
#   deploy/local/down.sh            keep the data and logs for the next up.sh
#   deploy/local/down.sh --wipe     also remove build/local
set -euo pipefail
# shellcheck source=deploy/local/cluster.sh
source "$(dirname "${BASH_SOURCE[0]}")/cluster.sh" # Defines $state (build/local) and the helpers.

case "$#:${1:-}" in
  0: | 1:--wipe) ;;
  1:--help | 1:-h) usage && exit 0 ;;
  *) fail "unknown argument '$*'; allowed: --wipe, --help, or nothing" ;;
esac
[ -d "$state" ] || { echo "nothing to stop: $state does not exist" && exit 0; }
take_lock
# Stop the balancer first, so that no call is routed to a node that is shutting down.
stop balancer
for pid_file in "$state"/{s*-,}n*.pid; do
  [ -e "$pid_file" ] || continue
  name=${pid_file##*/}
  stop "${name%.pid}"
done
if [ "${1:-}" = --wipe ]; then
  rm -rf "$state"
  echo "removed $state"
fi
