# shellcheck shell=bash
# Selects the tools and libraries in build/conda, if packages.sh has created that environment.
# Scripts source this file after they have run packages.sh.
conda_prefix=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/build/conda
if [ -e "$conda_prefix/environment.yml" ]; then
  export PATH=$conda_prefix/bin:$PATH CMAKE_PREFIX_PATH=$conda_prefix CXX=$conda_prefix/bin/g++
fi
