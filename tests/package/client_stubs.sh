#!/bin/bash
# Builds a program of another CMake project against the client stubs, from an installation and with
# the repository as a subdirectory.
#
#   client_stubs.sh BUILD_DIRECTORY
set -euo pipefail
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# check NAME COMMAND_THAT_FINDS_SYNOD
check() {
  mkdir "$work/$1"
  cat > "$work/$1/CMakeLists.txt" << END
cmake_minimum_required(VERSION 4.4)
project(client LANGUAGES CXX)
$2
add_executable(client client.cc)
target_link_libraries(client PRIVATE synod::stubs)
END
  cat > "$work/$1/client.cc" << 'END'
#include <grpcpp/grpcpp.h>
#include <iostream>
#include "etcd/kv.grpc.pb.h"
#include "synod/store/v1/store.grpc.pb.h"
int main() {
  const auto channel = grpc::CreateChannel("unix:/nonexistent", grpc::InsecureChannelCredentials());
  grpc::ClientContext context;
  etcdserverpb::PutResponse response;
  std::cout << etcdserverpb::KV::NewStub(channel)->Put(&context, {}, &response).error_code() << " "
            << (synod::store::v1::Store::NewStub(channel) != nullptr);
}
END
  cmake -S "$work/$1" -B "$work/$1/build" -G Ninja -DCMAKE_PREFIX_PATH="$work/prefix"
  cmake --build "$work/$1/build" -j "$(nproc)"
  [ "$("$work/$1/build/client")" = '14 1' ] # UNAVAILABLE, because there is no server.
}

cmake --install "$1" --prefix "$work/prefix" > /dev/null
check installed 'find_package(Synod REQUIRED)'
check subdirectory "add_subdirectory(\"$root\" synod)"
