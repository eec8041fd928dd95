#!/bin/bash
# Checks that the given programs do not load libraries from the working directory.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
for library in libc.so.6 libcrypto.so.3 libstdc++.so.6; do echo "not a library" > "$library"; done
for program; do "$program" --help > /dev/null; done
