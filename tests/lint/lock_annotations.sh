#!/bin/bash
# Clang's analysis of locks: each field of the product is used under the mutex that its
# ABSL_GUARDED_BY names. Reads the sources that lock, or include a header with annotations.
#
#   lock_annotations.sh build/release/protos      the generated headers of a build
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
