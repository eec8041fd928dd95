#!/bin/bash
# Checks that the programs were compiled and linked with the hardening in cmake/SynodBuild.cmake.
#
#   hardening.sh PROGRAM_DIRECTORY
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

for program in "$1"/{synod-node,synod-balancer,synodctl,synod-bench}; do
  readelf --wide --program-headers --dynamic --dyn-syms "$program" > "$scratch/elf"
  for pattern in 'FLAGS_1.* PIE' BIND_NOW GNU_RELRO 'GNU_STACK.* RW ' __stack_chk_fail \
    '__[a-z]*_chk@' __glibcxx_assert_fail; do
    grep -q "$pattern" "$scratch/elf" || fail "$program lacks $pattern"
  done
done
echo passed
