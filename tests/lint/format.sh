#!/bin/bash
# Checks that all C++ sources are formatted according to .clang-format.
#
#   tests/lint/format.sh          report the lines that need formatting
#   tests/lint/format.sh --fix    format the files in place
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

case ${1:-} in
  "") options=(--dry-run --Werror) ;;
  --fix) options=(-i) ;;
  *)
    echo "usage: tests/lint/format.sh [--fix]" >&2
    exit 2
    ;;
esac

if ! find balancer common examples services tests -path examples/cpp/build -prune -o \
  \( -name '*.cc' -o -name '*.h' \) -print0 |
  xargs -0 -P "$(nproc)" -n 100 clang-format-22 "${options[@]}"; then
  echo "format.sh: some files are not formatted; run tests/lint/format.sh --fix" >&2
  exit 1
fi
