synod_test(group_test
  SOURCES
    command_checksum_test.cc log_budget_test.cc recovery_test.cc ticks_test.cc
    undecodable_commands_test.cc
    pipeline/applier_test.cc pipeline/driver_test.cc pipeline/inbox_test.cc
    pipeline/leader_tasks_test.cc pipeline/log_retention_test.cc pipeline/log_writer_test.cc
    pipeline/snapshot_store_test.cc
    requests/pending_table_test.cc requests/read_batcher_test.cc
  DEPS synod::fault_env synod::group synod::memory_engine synod::scenarios synod::test_support)
