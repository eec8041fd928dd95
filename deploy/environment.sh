# shellcheck shell=bash
# Selects the tools and libraries that packages.sh has installed under build/. Scripts source this
# file after they have run packages.sh.
synod_build=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/build
export PATH=$synod_build/toolchain/bin:$PATH
if [ -e "$synod_build/conda/environment.yml" ]; then
  export PATH=$synod_build/conda/bin:$PATH CMAKE_PREFIX_PATH=$synod_build/conda \
    CXX=$synod_build/conda/bin/g++
fi
export PATH=$synod_build/python/bin:$PATH
