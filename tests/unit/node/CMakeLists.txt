add_subdirectory(recovery)

synod_test(node_test
  SOURCES
    config/etcd_flag_table_test.cc config/etcd_flags_test.cc config/options_test.cc
    datadir/data_dir_test.cc datadir/wal_dir_test.cc
    joining_test.cc load_meter_test.cc metrics_test.cc snapshot_fetch_test.cc threads_test.cc
    cluster_clock_test.cc condition_tracker_test.cc size_history_test.cc stall_handover_test.cc
  DEPS synod::node synod::scenarios synod::test_support LOAD light)
synod_test(node_election_test SOURCES election_recorder_test.cc
  DEPS synod::node synod::test_support)
# This test is slow because it starts a node several hundred times, and the storage engine syncs
# every time it is opened.
synod_test(node_install_crash_test
  SOURCES install_crash_test.cc DEPS synod::node synod::scenarios synod::test_support
  TIMEOUT 400
  LABELS integration full)
synod_test(node_cluster_test SOURCES cluster_test.cc
  DEPS synod::node synod::stubs synod::test_support
  LABELS integration full LOAD light)
synod_test(node_reconfiguration_test SOURCES reconfiguration_test.cc
  DEPS synod::node synod::stubs synod::test_support
  LABELS integration LOAD light)
synod_test(node_corruption_test SOURCES corruption_test.cc
  DEPS synod::node synod::rocksdb_engine synod::stubs synod::test_support
  LABELS integration)
synod_test(node_leases_test SOURCES leases_test.cc
  DEPS synod::node synod::stubs synod::test_support
  LABELS integration full LOAD light)
synod_test(node_restore_test SOURCES restore_test.cc
  DEPS synod::etcd_snapshot synod::recovery synod::memory_engine synod::node synod::stubs
    synod::test_support
  LABELS integration LOAD light)
