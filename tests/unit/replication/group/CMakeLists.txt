synod_test(group_test
  SOURCES
    applier_test.cc driver_test.cc inbox_test.cc leader_tasks_test.cc log_budget_test.cc
    command_checksum_test.cc log_retention_test.cc
    log_writer_test.cc pending_table_test.cc read_batcher_test.cc recovery_test.cc
    snapshot_store_test.cc ticks_test.cc undecodable_commands_test.cc
  DEPS synod::fault_env synod::group synod::memory_engine synod::scenarios synod::test_support)
