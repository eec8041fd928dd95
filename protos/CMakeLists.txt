# Libraries of generated protobuf and gRPC code. Other projects use this directory by itself
# (docs/introduction/clients.md), so it depends on nothing else in Synod's build.
find_package(gRPC CONFIG REQUIRED)
find_program(PROTOC protoc REQUIRED)
find_program(GRPC_CPP_PLUGIN grpc_cpp_plugin REQUIRED)

# Services that need gRPC client stubs.
set(client_services
  grpc/health/v1/health
  etcd/auth
  etcd/cluster
  etcd/election
  etcd/kv
  etcd/lease
  etcd/lock
  etcd/maintenance
  etcd/watch
  synod/balancer/v1/admin
  synod/cluster/v1/balancers
  synod/cluster/v1/cluster
  synod/cluster/v1/standby
  synod/sharding/v1/admin
  synod/store/v1/store)
# Services whose gRPC client stubs are used only by tests.
set(test_services
  grpc/reflection/v1/reflection
  grpc/reflection/v1alpha/reflection)
set(messages_only
  etcd/auth_types
  etcd/header
  etcd/mvcc
  etcd/stored_lease
  etcd/stored_wal
  xds/orca_load_report
  synod/balancer/v1/reflection_fields
  synod/cluster/v1/diagnosis
  synod/paxos/v1/peer
  synod/sharding/v1/map
  synod/sharding/v1/shard
  synod/sharding/v1/state
  synod/tracing/v1/otlp)

# Defines the library synod::NAME by running protoc with GENERATOR (cpp or grpc) on the given .proto
# files. The names of the generated files end in SUFFIX.h and SUFFIX.cc.
function(synod_generated_library name generator suffix)
  set(sources)
  foreach(stem IN LISTS ARGN)
    set(output ${CMAKE_CURRENT_BINARY_DIR}/${stem}${suffix})
    add_custom_command(
      OUTPUT ${output}.cc ${output}.h
      COMMAND ${PROTOC} --plugin=protoc-gen-grpc=${GRPC_CPP_PLUGIN} -I ${CMAKE_CURRENT_SOURCE_DIR}
              --${generator}_out=${CMAKE_CURRENT_BINARY_DIR} ${stem}.proto
      WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR}
      DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${stem}.proto
      COMMENT "protoc --${generator}_out ${stem}.proto")
    list(APPEND sources ${output}.cc ${output}.h)
  endforeach()
  add_library(synod_${name} STATIC ${sources})
  add_library(synod::${name} ALIAS synod_${name})
  target_include_directories(synod_${name} SYSTEM PUBLIC ${CMAKE_CURRENT_BINARY_DIR})
  target_compile_features(synod_${name} PUBLIC cxx_std_17)
endfunction()

# The message classes of all .proto files.
synod_generated_library(protos cpp .pb ${client_services} ${test_services} ${messages_only})
target_link_libraries(synod_protos PUBLIC protobuf::libprotobuf)
# Every generated file defines the same static variables.
set_target_properties(synod_protos PROPERTIES UNITY_BUILD OFF)

# Stubs for the gRPC library.
synod_generated_library(stubs grpc .grpc.pb ${client_services})
synod_generated_library(test_stubs grpc .grpc.pb ${test_services})
set_target_properties(synod_test_stubs PROPERTIES EXCLUDE_FROM_ALL ON)
foreach(stubs synod_stubs synod_test_stubs)
  target_link_libraries(${stubs} PUBLIC synod::protos gRPC::grpc++)
endforeach()
