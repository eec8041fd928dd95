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
  SOURCES support/api_server.cc support/clients.cc
    support/etcd_clusters.cc support/interop_servers.cc support/interop_service.cc
    support/random_commands.cc
  DEPS synod::e2e_support synod::common synod_interop_proto)

# synod_clients_test(NAME LABEL [options of synod_test ...])
# Defines the test in NAME_clients_test.cc.
function(synod_clients_test name label)
  synod_test(${name}_clients_test SOURCES ${name}_clients_test.cc
    DEPS synod::clients_support nlohmann_json::nlohmann_json
    BUILD programs LABELS ${label} TIMEOUT 900 ${ARGN})
endfunction()

synod_clients_test(debian clients)
# These tests need the newest etcd release, which the go_clients fixture builds.
synod_clients_test(backup release FIXTURES go_clients)
synod_clients_test(compatibility clients FIXTURES go_clients)
synod_clients_test(etcdctl clients SOURCES synodctl_test.cc FIXTURES go_clients)
synod_clients_test(gateway clients FIXTURES go_clients)

synod_command_test(kube_apiserver COMMAND ${CMAKE_SOURCE_DIR}/tests/kubernetes/install.sh cluster
  LABELS clients TIMEOUT 1500 PROPERTIES FIXTURES_SETUP kube_apiserver)
synod_clients_test(sharding clients FIXTURES go_clients kube_apiserver)
synod_clients_test(undo release FIXTURES kube_apiserver)

# Defines the test of a toolchain's clients, and the fixture that downloads and builds them.
function(synod_toolchain_test toolchain label)
  set(fixture ${toolchain}_clients)
  synod_command_test(${fixture} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/install.sh ${toolchain}
    LABELS ${label} TIMEOUT 1500 PROPERTIES FIXTURES_SETUP ${fixture})
  synod_clients_test(${toolchain} ${label} FIXTURES ${fixture})
  set_property(TEST compatibility_clients_test.CompatibilityTableTest.AllClientsMatchEtcd
    APPEND PROPERTY FIXTURES_REQUIRED ${fixture})
endfunction()

foreach(toolchain go java node python)
  synod_toolchain_test(${toolchain} clients)
endforeach()
# These clients take minutes to compile.
synod_toolchain_test(kubernetes release)
synod_toolchain_test(rust release)
