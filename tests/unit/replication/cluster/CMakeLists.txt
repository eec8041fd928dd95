synod_test(cluster_test
  SOURCES
    cluster_identity_test.cc compactor_test.cc corruption_checker_test.cc defragmenter_test.cc
    disk_space_monitor_test.cc identity_test.cc join_decision_test.cc leader_call_test.cc
    lease_expiry_queue_test.cc lessor_test.cc member_changes_test.cc membership_rules_test.cc
    time_marker_test.cc upgrade_finalizer_test.cc
  DEPS synod::api_test_node synod::cluster synod::memory_engine synod::scenarios synod::next_version
       synod::fault_env synod::rocksdb_engine synod::test_support synod::watch
  LOAD light)
