# End-to-end tests of failures and recovery.
synod_e2e_test(cluster_identity_test)
synod_e2e_test(corruption_test
  DEPS synod::kv synod::rocksdb_engine)
synod_e2e_test(failover_test)
synod_e2e_test(full_disk_test)
synod_e2e_test(hidden_failures_test
  SOURCES balancer_endpoint_test.cc bare_connection.cc checked_load.cc)
synod_e2e_test(leader_failover_test)
synod_e2e_test(log_bound_test)
synod_e2e_test(peer_links_test)
synod_e2e_test(reconfiguration_test
  DEPS synod::test_stubs)
synod_e2e_test(restore_test)
