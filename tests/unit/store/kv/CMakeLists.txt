synod_test(kv_test
  SOURCES
    alarms_test.cc cluster_version_test.cc reference_model_test.cc response_size_test.cc
    balancer_records_test.cc state_machine_test.cc txn_test.cc
    auth/access_test.cc auth/auth_store_test.cc
    command/command_test.cc command/validate_test.cc
    dedup/dedup_eviction_test.cc dedup/dedup_request_id_test.cc dedup/dedup_session_test.cc
    lease/large_leases_test.cc lease/leases_test.cc
    model/key_range_test.cc mvcc/compressed_values_test.cc
    mvcc/compaction_test.cc mvcc/damage_test.cc mvcc/large_ranges_test.cc mvcc/large_values_test.cc
    mvcc/skip_path_test.cc mvcc/value_collector_test.cc mvcc/version_cache_test.cc
    read/changes_test.cc read/compares_test.cc read/hash_test.cc read/range_test.cc
    mvcc/time_index_test.cc read/key_history_test.cc read/usage_test.cc
    standby/standby_test.cc
    support/random_requests.cc support/text.cc
  DEPS
    synod::fault_env synod::kv synod::memory_engine synod::reference_model synod::rocksdb_engine
    synod::next_version synod::test_support Threads::Threads)

synod_test(kv_concurrent_test
  SOURCES concurrent_reads_test.cc DEPS synod::kv synod::memory_engine synod::reference_model
    Threads::Threads)

synod_test(kv_shard_test
  SOURCES
    shard/change_feed_test.cc shard/checkpoints_test.cc
    shard/placement_test.cc shard/random_moves_test.cc shard/shard_commands_test.cc
    support/random_requests.cc support/text.cc
  DEPS synod::kv synod::memory_engine synod::reference_model)
