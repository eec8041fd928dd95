#!/bin/bash
# Runs the simulator on a large number of seeds, using a binary built with profile-guided
# optimization. The simulator has to be built twice, so this script saves time only for runs of
# about 100,000 seeds or more. Arguments are passed to synod-sim.
#
#   tests/sweep.sh --random 100000 --coverage
#   tests/sweep.sh --sharded --random 100000 --coverage
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

build() { # build FLAG...
  cmake --preset sweep "-DCMAKE_CXX_FLAGS=$*" > /dev/null
  deploy/build.sh sweep synod-sim
}

build -fprofile-generate
find build/sweep -name '*.gcda' -delete
build/sweep/bin/synod-sim --seeds 1-100 --jobs 1
build/sweep/bin/synod-sim --sharded --seeds 1-50 --jobs 1
build -fprofile-use -Wno-missing-profile
exec build/sweep/bin/synod-sim "$@"
