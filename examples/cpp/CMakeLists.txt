# A standalone project. It needs gRPC and Synod's .proto files, but none of Synod's code.
cmake_minimum_required(VERSION 4.4)
project(synod_examples LANGUAGES C CXX)

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(PROTO_DIR ${PROJECT_SOURCE_DIR}/../../protos CACHE PATH "Directory that contains etcd/*.proto")

find_package(Protobuf REQUIRED)
find_package(gRPC CONFIG REQUIRED)

add_library(etcd_stubs STATIC)
target_include_directories(etcd_stubs SYSTEM PUBLIC ${PROJECT_BINARY_DIR})
target_link_libraries(etcd_stubs PUBLIC gRPC::grpc++ protobuf::libprotobuf)
target_precompile_headers(etcd_stubs PRIVATE <google/protobuf/message.h> <grpcpp/grpcpp.h>)
foreach(name election header kv lease mvcc watch)
  set(stem ${PROJECT_BINARY_DIR}/etcd/${name})
  add_custom_command(
    OUTPUT ${stem}.pb.cc ${stem}.pb.h ${stem}.grpc.pb.cc ${stem}.grpc.pb.h
    COMMAND protobuf::protoc -I ${PROTO_DIR} --cpp_out=. --grpc_out=.
            --plugin=protoc-gen-grpc=$<TARGET_FILE:gRPC::grpc_cpp_plugin> etcd/${name}.proto
    DEPENDS ${PROTO_DIR}/etcd/${name}.proto
    VERBATIM)
  target_sources(etcd_stubs PRIVATE ${stem}.pb.cc ${stem}.grpc.pb.cc)
endforeach()

foreach(name put watch elect transfer)
  add_executable(${name} ${name}.cc)
  target_link_libraries(${name} PRIVATE etcd_stubs absl::strings)
  target_precompile_headers(${name} REUSE_FROM etcd_stubs)
endforeach()
