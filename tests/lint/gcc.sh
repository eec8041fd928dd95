#!/bin/bash
# Checks that GCC accepts the production code of a unity build, without the precompiled header that
# can hide a missing #include from Clang.
#
#   gcc.sh BUILD_DIRECTORY [COMPILER_OPTION ...]
set -euo pipefail
build=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

grep -oP '"file": "\K[^"]+' "$build/compile_commands.json" |
  grep -E "^($build|$PWD)/(balancer|common|services)/" |
  xargs -d '\n' -n 1 -P "$(nproc)" g++ -fsyntax-only -std=c++23 -DSYNOD_RELEASE='""' \
    -DSYNOD_LIBCURL_NAME='""' -I. -isystem "$build/protos" -Werror "${@:2}"
