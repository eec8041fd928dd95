# End-to-end tests on real processes. They run serially because they check latencies and deadlines.
add_library(faulty_resolver MODULE support/faulty_resolver.cc)
target_link_libraries(faulty_resolver PRIVATE ${CMAKE_DL_LIBS})

synod_test_library(e2e_support
  SOURCES
    support/client.cc support/cluster.cc support/etcd.cc support/etcdctl.cc support/local_cluster.cc support/read_load.cc support/security.cc support/write_load.cc
  DEPS synod::base synod::stubs synod::test_support absl::synchronization GTest::gtest)
target_compile_definitions(synod_e2e_support PRIVATE
  SYNOD_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}" SYNOD_LOG_DIR="${CMAKE_BINARY_DIR}/e2e-logs"
  SYNOD_SOURCE_DIR="${CMAKE_SOURCE_DIR}" SYNOD_FAULTY_RESOLVER="$<TARGET_FILE:faulty_resolver>")
add_dependencies(synod_e2e_support faulty_resolver)

function(synod_e2e_test name)
  synod_test(${name} SOURCES ${name}.cc DEPS synod::e2e_support nlohmann_json::nlohmann_json
             LABELS e2e TIMEOUT 300 ${ARGN})
  set_tests_properties(${name} PROPERTIES RUN_SERIAL TRUE)
  add_dependencies(${name} synod-node synod-balancer synodctl)
endfunction()

synod_e2e_test(auth_test ARGS --gtest_filter=-*/Newest)
# The newest etcd is not a Debian package; the go_clients fixture builds it.
synod_command_test(auth_clients_test COMMAND auth_test --gtest_filter=*/Newest BUILD auth_test
  LABELS clients TIMEOUT 300 PROPERTIES RUN_SERIAL TRUE FIXTURES_REQUIRED go_clients)
synod_e2e_test(bad_input_test)
synod_e2e_test(bounded_work_test)
target_link_libraries(bounded_work_test PRIVATE synod::grpc_service synod::test_http2)
synod_e2e_test(certificates_test)
synod_e2e_test(cluster_identity_test)
synod_e2e_test(corruption_test)
target_link_libraries(corruption_test PRIVATE synod::kv synod::rocksdb_engine)
synod_e2e_test(descriptors_test)
synod_e2e_test(exposure_test)
synod_e2e_test(failover_test)
synod_e2e_test(full_disk_test)
synod_e2e_test(lease_test)
synod_e2e_test(lock_test)
synod_e2e_test(log_bound_test)
synod_e2e_test(peer_links_test)
target_compile_definitions(peer_links_test PRIVATE SYNOD_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
synod_e2e_test(malformed_requests_test)
synod_e2e_test(policies_test)
synod_e2e_test(reconfiguration_test)
target_link_libraries(reconfiguration_test PRIVATE synod::test_stubs)
synod_e2e_test(restore_test)
synod_e2e_test(tls_test)
add_dependencies(tls_test synod-bench)
synod_e2e_test(watch_e2e_test)
synod_e2e_test(write_fairness_test)
add_subdirectory(robustness)
