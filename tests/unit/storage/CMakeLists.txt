synod_test(storage_engine_test
  SOURCES engine/engine_test.cc engine/rocksdb_engine_test.cc engine/value_log_test.cc
          engine/btree_memtable_test.cc engine/rocksdb_pacing_test.cc support/engine_under_test.cc
          engine/correction_test.cc engine/failed_calls_test.cc engine/key_index_test.cc
  DEPS synod::fault_env synod::memory_engine synod::rocksdb_engine synod::test_support
       RocksDB::rocksdb LOAD light)

synod_test(storage_kill_test
  SOURCES engine/rocksdb_kill_test.cc
  DEPS synod::rocksdb_engine synod::test_support
  LABELS integration)

synod_test(storage_env_test
  SOURCES disk_budget_test.cc fault_env_test.cc pacer_test.cc posix_env_test.cc
  DEPS synod::fault_env synod::storage synod::test_support)

synod_test(storage_log_test
  SOURCES log/acceptor_log_test.cc log/acceptor_log_open_test.cc log/acceptor_log_crash_test.cc
          log/acceptor_log_scrub_test.cc log/acceptor_log_order_test.cc
          log/acceptor_log_reopened_test.cc log/log_format_test.cc
  DEPS synod::fault_env synod::storage PkgConfig::xxhash synod::test_support)

synod_test(storage_damage_test
  SOURCES log/acceptor_log_damage_test.cc log/acceptor_log_loss_test.cc
          log/acceptor_log_random_damage_test.cc log/acceptor_log_read_error_test.cc
          log/segment_scan_test.cc log/sequence_ranges_test.cc
  DEPS synod::fault_env synod::storage LABELS release integration)

synod_test(storage_snapshot_test
  SOURCES snapshot/snapshot_test.cc snapshot/snapshot_engine_test.cc
  DEPS synod::fault_env synod::storage synod::memory_engine synod::rocksdb_engine
    synod::test_support
    PkgConfig::xxhash)
