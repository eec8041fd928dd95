#!/bin/bash
# Runs Clang's thread safety analysis, which checks that fields marked ABSL_GUARDED_BY are accessed
# only while their mutex is held. The analysis covers every production source file that locks a
# mutex or includes an annotated header.
#
#   lock_annotations.sh build/release/protos      the argument is the directory of generated headers
set -euo pipefail
generated=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

headers=$(grep -rlE 'ABSL_(GUARDED_BY|[A-Z_]+LOCKS_REQUIRED)' --include='*.h' common services balancer)
sources=$(grep -rlF -e MutexLock -f <(echo "$headers") --include='*.cc' common services balancer)

# Combine the sources of each component into one translation unit, because parsing the shared
# headers dominates the run time.
units=$(mktemp -d)
trap 'rm -r "$units"' EXIT
for source in $sources; do
  component=$(dirname "$source" | cut -d/ -f1-2 | tr / _)
  echo "#include \"$source\"" >> "$units/$component.cc"
done
find "$units" -name '*.cc' |
  xargs -P "$(nproc)" -n 1 clang++-19 -fsyntax-only -std=c++20 -I. -isystem "$generated" \
    -Wthread-safety -Werror=thread-safety
