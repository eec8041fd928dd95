#!/bin/bash
# Installs Patroni, PostgreSQL, Traefik and SeaweedFS under build/, builds a Go client, and runs
# switch.py and scenario.py. Requires Debian 12, Go, pip, micromamba and user namespaces.
#
#   tests/release/applications/run.sh [PROGRAMS]    use this directory (default: build/release/bin)
#
# The logs of all servers are saved in build/applications.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
programs=$(realpath "${1:-$root/build/release/bin}")
cd "$root"

deploy/packages.sh applications
tests/clients/install.sh python # Includes Patroni.
go -C tests/clients/go build -o "$root/build/clients/autosync" ./autosync
tests/e2e/support/install_seaweedfs.sh
traefik=build/third_party/traefik package=traefik=3.7.1
if [ ! -e "$traefik/$package.done" ]; then
  micromamba create -q -y -p "$root/$traefik" -c conda-forge "$package"
  touch "$traefik/$package.done"
fi

rm -rf build/applications
export PYTHONPATH=$root/build/clients/python
python3 -B tests/release/applications/switch.py "$programs"
exec python3 -B tests/release/applications/scenario.py "$programs" build/applications
