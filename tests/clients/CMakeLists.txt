# Tests that use third-party clients.
set(interop ${CMAKE_CURRENT_BINARY_DIR}/tests/clients/interop)
add_custom_command(
  OUTPUT ${interop}.pb.cc ${interop}.pb.h
  COMMAND ${PROTOC} -I ${CMAKE_SOURCE_DIR} --cpp_out=${CMAKE_CURRENT_BINARY_DIR}
          tests/clients/interop.proto
  WORKING_DIRECTORY ${CMAKE_SOURCE_DIR}
  DEPENDS interop.proto)
add_library(synod_interop_proto STATIC ${interop}.pb.cc)
target_include_directories(synod_interop_proto SYSTEM PUBLIC ${CMAKE_CURRENT_BINARY_DIR})
target_link_libraries(synod_interop_proto PUBLIC protobuf::libprotobuf)

synod_test_library(clients_support
  SOURCES support/clients.cc support/etcd_clusters.cc support/interop_servers.cc support/interop_service.cc support/random_commands.cc
  DEPS synod::e2e_support synod::grpc_service synod_interop_proto)

function(synod_clients_test toolchain)
  set(name ${toolchain}_clients_test)
  synod_test(${name} SOURCES ${name}.cc DEPS synod::clients_support nlohmann_json::nlohmann_json
    BUILD programs LABELS clients TIMEOUT 900 ${ARGN})
endfunction()

synod_clients_test(debian)
synod_clients_test(backup)
synod_clients_test(compatibility)
synod_clients_test(etcdctl
  SOURCES synodctl_test.cc)
synod_clients_test(gateway)
foreach(toolchain go java node python rust)
  synod_clients_test(${toolchain})
  # Downloads and builds the clients once, before the test runs.
  synod_command_test(${toolchain}_clients
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/install.sh ${toolchain}
    LABELS clients TIMEOUT 1500 PROPERTIES PROCESSORS 2 FIXTURES_SETUP ${toolchain}_clients)
  set_property(TEST ${toolchain}_clients_test compatibility_clients_test APPEND PROPERTY
    FIXTURES_REQUIRED ${toolchain}_clients)
endforeach()
# These tests need the newest etcd release, which the go_clients fixture builds.
set_tests_properties(backup_clients_test etcdctl_clients_test gateway_clients_test PROPERTIES
  FIXTURES_REQUIRED go_clients)
