# End-to-end tests of operator tasks.
synod_e2e_test(local_cluster_test)
synod_e2e_test(leader_priority_test)
synod_e2e_test(migration_test)
synod_e2e_test(stop_signal_test)
synod_e2e_test(election_trace_test)
synod_e2e_test(auto_join_test
  SOURCES auto_cluster.cc
  DEPS synod::kv synod::peers synod::rocksdb_engine LABELS release)
synod_e2e_test(missed_changes_test LABELS release)
synod_e2e_test(slow_join_test LOAD core LABELS release)
synod_e2e_test(disaster_recovery_test)
synod_e2e_test(etcd_config_test
  SOURCES tracing_test.cc)
synod_command_test(typed_input_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/typed_input_test.py ${CMAKE_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl LABELS e2e LOAD light)
synod_command_test(reload_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/reload_test.py ${CMAKE_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl LABELS e2e LOAD light)
synod_command_test(operator_mistakes_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/operator_mistakes_test.py ${CMAKE_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl LABELS e2e LOAD light)
set(exit_codes ${CMAKE_CURRENT_SOURCE_DIR}/exit_codes_test.py ${CMAKE_BINARY_DIR})
synod_command_test(exit_codes_test COMMAND ${exit_codes} TableTest TruncatedInputTest
  BUILD synod-node synod-balancer synodctl LOAD light
  LABELS clients PROPERTIES FIXTURES_REQUIRED go_clients)
synod_command_test(exit_codes_during_faults_test COMMAND ${exit_codes} ClusterTest
  BUILD synod-node synod-balancer synodctl
  LABELS release TIMEOUT 600 PROPERTIES FIXTURES_REQUIRED go_clients)
synod_command_test(sick_member_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/sick_member_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
    $<TARGET_FILE:slow_disk>
  BUILD synod-node synod-balancer slow_disk LABELS e2e faults full TIMEOUT 600 LOAD light)
