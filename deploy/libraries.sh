# shellcheck shell=bash
# Finds the third-party code in the programs, so that the archive, the Debian package and the image
# can include it and name it for license notices and vulnerability scanners. The functions work only
# on the Debian system that built the programs.

# Prints the name by which the given programs load libcurl on first use. ldd does not show it.
libcurl_of() { grep -ahoP 'libcurl[a-z-]*\.so\.\d+' "$@" | sort -u; }

# Prints the shared libraries that the given programs load. Fails if one is missing.
libraries_of() {
  local linkage
  linkage=$(LD_PRELOAD=$(libcurl_of "$@") ldd "$@" 2>&1) &&
    ! grep -E 'not found|cannot be preloaded' <<< "$linkage" >&2 &&
    grep -oP '/\S+(?= \(0x)' <<< "$linkage" | sort -u
}

# Succeeds if the given library belongs to GCC, which is not installed from a Debian package.
is_gcc_runtime() { [[ $1 = */libstdc++.so.* || $1 = */libgcc_s.so.* ]]; }

# Prints the packages that own the given files. The dpkg database lists a library under either /lib
# or /usr/lib, and the pattern matches both.
owners_of() {
  local path patterns=()
  for path; do is_gcc_runtime "$path" || patterns+=("*${path#/usr}"); done
  dpkg-query --search "${patterns[@]}" | sed '/^diversion /d; s/:.*//' | sort -u
}

# Copies the license of GCC's runtime libraries to the given path. It is the same in every release.
copy_gcc_license() { install -D -m 644 /usr/share/doc/libstdc++6/copyright "$1"; }

# Prints the packages whose code is compiled into the programs, which ldd does not show.
embedded_packages() {
  owners_of /usr/include/{boost/beast.hpp,CLI/CLI.hpp,nlohmann/json.hpp,rocksdb/db.h} \
    /usr/include/{absl/base/config.h,google/protobuf/message.h,grpc/grpc.h,re2/re2.h}
}
