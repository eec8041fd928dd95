# End-to-end tests of failures and recovery.
synod_e2e_test(behind_balancer_test)
synod_e2e_test(cluster_identity_test)
synod_e2e_test(corruption_test
  DEPS synod::kv synod::rocksdb_engine LABELS faults)
synod_e2e_test(expired_tokens_test SOURCES bare_connection.cc LABELS faults)
synod_e2e_test(damaged_files_test DEPS synod::common TIMEOUT 900 LOAD core LABELS release faults)
synod_e2e_test(failover_test LOAD core LABELS faults)
synod_e2e_test(full_disk_test LOAD core LABELS release faults)
synod_e2e_test(scrubbed_files_test LOAD core LABELS faults)
synod_e2e_test(hidden_failures_test
  SOURCES balancer_endpoint_test.cc bare_connection.cc checked_load.cc LOAD core LABELS faults)
synod_e2e_test(interrupted_responses_test
  DEPS synod::common synod::test_http2 LOAD core LABELS release faults)
synod_e2e_test(leader_failover_test LOAD core LABELS release faults)
synod_e2e_test(log_bound_test LOAD machine LABELS release faults)
synod_e2e_test(peer_links_test LABELS faults)
synod_e2e_test(read_errors_test LABELS faults)
synod_e2e_test(reconfiguration_test
  DEPS synod::test_stubs LABELS release faults)
synod_e2e_test(lost_values_test LABELS faults)
synod_e2e_test(restore_test LABELS faults)
synod_e2e_test(damaged_tables_test LOAD core TIMEOUT 900 LABELS release faults)
synod_e2e_test(table_parity_test LABELS faults)
