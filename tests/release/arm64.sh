#!/bin/bash
# Cross-compiles Synod with Debian's arm64 libraries, and runs the quick tests and a cluster of
# arm64 and amd64 members under QEMU. Requires root and micromamba on an amd64 machine.
#
# Emulation finds dependencies on the ABI, such as the sign of char, but keeps the memory ordering
# of the host.
source "$(dirname "${BASH_SOURCE[0]}")/../package/common.sh"
cd "$source_dir"
sysroot=$PWD/build/arm64-sysroot

# Unpacks the arm64 counterparts of the installed build dependencies. They are not installed,
# because some of them conflict with their amd64 versions.
create_sysroot() {
  local libraries link
  libraries=$(deploy/packages.sh list | sed '/^clang:/,$d' | grep -oE '[a-z][a-z0-9.+-]*-dev\b' |
    grep -Fxf <(dpkg-query -W -f='${db:Status-Status} ${Package}\n' | sed -n 's/^installed //p'))
  # gRPC's CMake files check that its code generators exist.
  create_root "$(source /etc/os-release && echo "$VERSION_CODENAME")" "$sysroot" \
    --variant=extract --architectures=arm64 \
    --include="$libraries protobuf-compiler-grpc"
  micromamba create -q -y -p "$sysroot/opt/gcc" -c conda-forge --platform linux-aarch64 --no-deps \
    lib{gcc,stdcxx}-devel_linux-aarch64=16
  cp --remove-destination "$sysroot"/opt/gcc/lib/gcc/*/*/libstdc++.so.6 \
    "$sysroot/usr/lib/aarch64-linux-gnu/"
  ln -s libatomic.so.1 "$sysroot/usr/lib/aarch64-linux-gnu/libatomic.so" # Abseil links it.
  find "$sysroot" -lname '/*' | while read -r link; do
    ln -sfn "$sysroot$(readlink "$link")" "$link"
  done
  find "$sysroot/usr" -name '*.cmake' -exec sed -i "s|\([\";]\)/usr\b|\1$sysroot/usr|g" {} +
  # QEMU prefers the sysroot's version of every path, so leave only the libraries and headers.
  rm -rf --one-file-system "${sysroot:?}"/{dev,etc,proc,run,sys,tmp,var}
  cp deploy/packages.sh "$sysroot/" # Marks the sysroot as complete and current.
}

deploy/packages.sh test arm64
cmp -s deploy/packages.sh "$sysroot/packages.sh" || create_sysroot
deploy/build.sh release programs
deploy/build.sh arm64 programs
SYNOD_PRESET=arm64 tests/run.sh --quick

for program in synod-node synod-balancer synodctl; do
  printf '#!/bin/bash\nexec qemu-aarch64 -cpu neoverse-n1 -L %q %q "$@"\n' \
    "$sysroot" "$PWD/build/arm64/bin/$program" > "$scratch/$program"
  chmod +x "$scratch/$program"
done
tests/release/mixed_architectures.py build/release/bin "$scratch"
