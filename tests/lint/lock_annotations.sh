#!/bin/bash
# Runs Clang's thread safety analysis, which checks that fields marked ABSL_GUARDED_BY are accessed
# only under their mutex. Covers the production sources that lock a mutex or include an annotated
# header.
#
#   lock_annotations.sh build/release/protos      the argument is the generated header directory
set -euo pipefail
generated=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

headers=$(grep -rlE 'ABSL_(GUARDED_BY|[A-Z_]+LOCKS_REQUIRED)' --include='*.h' common services balancer)
sources=$(grep -rlF -e MutexLock -f <(echo "$headers") --include='*.cc' common services balancer)

# One translation unit per component, because most of the time goes to parsing shared headers.
units=$(mktemp -d)
trap 'rm -r "$units"' EXIT
for source in $sources; do
  component=$(dirname "$source" | cut -d/ -f1-2 | tr / _)
  echo "#include \"$source\"" >> "$units/$component.cc"
done
find "$units" -name '*.cc' |
  xargs -P "$(nproc)" -n 1 clang++-16 -fsyntax-only -std=c++20 -I. -isystem "$generated" \
    -Wthread-safety -Werror=thread-safety
