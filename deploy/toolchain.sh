#!/bin/bash
# Provides the tools that Synod needs in newer versions than Debian's. packages.sh runs this script.
#
#   deploy/toolchain.sh TOOL...     TOOL is g++, cmake or python3
#
# A tool that is missing from PATH or too old is installed from conda-forge into build/toolchain,
# where environment.sh finds it. The compiler uses the system's C library and other libraries.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
toolchain=$root/build/toolchain
export PATH=$toolchain/bin:$PATH

declare -A minimum_versions=([g++]=16 [cmake]=4.4 [python3]=$(< "$root/.python-version"))

fail() {
  echo "toolchain.sh: $*" >&2
  exit 1
}

is_recent() {
  local option=--version version
  [ "$1" != g++ ] || option=-dumpfullversion
  version=$("$1" "$option" 2> /dev/null | grep -oE -m 1 '[0-9]+(\.[0-9]+)+') &&
    printf '%s\n' "${minimum_versions[$1]}" "$version" | sort --version-sort --check=quiet
}

# install_package TOOL PACKAGE
# Each tool gets its own prefix, so that the compiler does not find the libraries of the others.
install_package() {
  local client version=${minimum_versions[$1]} log=$toolchain/$1.log
  client=$(type -P "${MAMBA_EXE:-}" micromamba mamba "${CONDA_EXE:-}" conda | sed -n 1p) ||
    [ -n "$client" ] ||
    fail "Synod needs $1 $version or later; put it on PATH, or install micromamba, mamba or conda"
  echo "installing $1 $version from conda-forge into build/toolchain"
  rm -rf "${toolchain:?}/$1"
  mkdir -p "$toolchain/bin"
  if ! "$client" create --yes --prefix "$toolchain/$1" --override-channels --channel conda-forge \
    "$2=$version" &> "$log"; then
    tail -n 5 "$log" >&2
    fail "could not install $1 $version; check the network"
  fi
}

install_g++() {
  local machine driver
  machine=$(uname -m)
  install_package g++ "gxx_impl_linux-${machine/x86_64/64}"
  for driver in cc c++ gcov gcc g++; do
    printf '#!/bin/sh\nexec "%s" %s "$@"\n' "$toolchain/g++/bin/$machine-conda-linux-gnu-$driver" \
      "$([ "$driver" = gcov ] || echo --sysroot=/)" > "$toolchain/bin/$driver"
    chmod +x "$toolchain/bin/$driver"
  done
}

install_cmake() {
  install_package cmake cmake
  ln -sf ../cmake/bin/{ctest,cmake} "$toolchain/bin/"
}

install_python3() {
  install_package python3 python
  ln -sf ../python3/bin/python3 "$toolchain/bin/"
}

for tool in "${@:-none}"; do
  [ -n "${minimum_versions[$tool]:-}" ] || fail "expected any of: ${!minimum_versions[*]}"
  is_recent "$tool" || "install_$tool"
done
