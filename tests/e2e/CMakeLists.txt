# End-to-end tests that start real server processes.
add_library(faulty_resolver MODULE support/faulty_resolver.cc)
target_link_libraries(faulty_resolver PRIVATE ${CMAKE_DL_LIBS})
add_library(slow_disk MODULE support/slow_disk.cc)
target_link_libraries(slow_disk PRIVATE ${CMAKE_DL_LIBS})

synod_test_library(e2e_support
  SOURCES
    support/client.cc support/cluster.cc support/cluster_members.cc support/etcd.cc
    support/etcdctl.cc support/json_client.cc support/local_cluster.cc support/random_damage.cc
    support/read_load.cc support/s3_server.cc support/security.cc support/sharded_cluster.cc
    support/write_load.cc
  DEPS synod::common synod::stubs synod::test_support absl::synchronization
    GTest::gtest
  PRIVATE_DEPS CURL::libcurl nlohmann_json::nlohmann_json)
target_compile_definitions(synod_e2e_support PUBLIC
  SYNOD_LOG_DIR="${CMAKE_BINARY_DIR}/e2e-logs"
  SYNOD_FAULTY_RESOLVER="$<TARGET_FILE:faulty_resolver>" SYNOD_SLOW_DISK="$<TARGET_FILE:slow_disk>"
  SYNOD_SKEWED_CLOCK="$<TARGET_FILE:skewed_clock>")
add_dependencies(synod_e2e_support faulty_resolver skewed_clock slow_disk)

# synod_e2e_test(NAME [options of synod_test ...])
# Defines the test in NAME.cc. The options add to or override those below. Its cases belong to
# the full tier, except for those marked "Tier: default", which should cover each feature once.
function(synod_e2e_test name)
  synod_test(${name} SOURCES ${name}.cc DEPS synod::e2e_support nlohmann_json::nlohmann_json
    BUILD programs LABELS e2e full TIMEOUT 600 LOAD light ${ARGN})
endfunction()

add_subdirectory(api)
add_subdirectory(balancers)
add_subdirectory(limits)
add_subdirectory(operations)
add_subdirectory(recovery)
add_subdirectory(robustness)
add_subdirectory(security)
add_subdirectory(sharding)
add_subdirectory(store)
