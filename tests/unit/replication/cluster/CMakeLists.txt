synod_test(cluster_test
  SOURCES
    lease/lease_expiry_queue_test.cc lease/lessor_test.cc maintenance/compactor_test.cc
    maintenance/corruption_checker_test.cc maintenance/defragmenter_test.cc
    maintenance/disk_space_monitor_test.cc maintenance/time_marker_test.cc
    maintenance/upgrade_finalizer_test.cc membership/cluster_identity_test.cc
    membership/identity_test.cc membership/join_decision_test.cc membership/member_changes_test.cc
    membership/membership_rules_test.cc status/leader_call_test.cc
  DEPS synod::api_test_node synod::cluster synod::memory_engine synod::scenarios synod::next_version
       synod::fault_env synod::rocksdb_engine synod::test_support synod::watch
  LOAD light)
