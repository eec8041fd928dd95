# End-to-end tests of sharded clusters.
synod_e2e_test(shard_admin_test)
synod_e2e_test(shard_security_test)
synod_e2e_test(shard_operations_test)
synod_e2e_test(shard_balancer_test)
synod_e2e_test(spanning_reads_test)
synod_e2e_test(shard_backup_test)
synod_e2e_test(shard_calls_test)
synod_e2e_test(shard_locks_test)
synod_e2e_test(shard_users_test)
synod_e2e_test(shard_watch_test)
synod_e2e_test(revision_clock_test)
synod_e2e_test(one_address_test)
synod_e2e_test(contradiction_test LABELS release)
synod_command_test(isolated_shard_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/isolated_shard_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD synod-node synod-balancer synodctl LABELS e2e faults full TIMEOUT 300 LOAD light)
