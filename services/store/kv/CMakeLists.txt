# The replicated state machine. It depends only on the libraries in common/ and on the storage
# engine interface. It uses no threads, sockets or disk I/O of its own.
synod_library(kv
  SOURCES
    model/key_range.cc model/value_compression.cc model/version_table.cc
    command/command.cc command/validate.cc
    mvcc/buckets.cc mvcc/format.cc mvcc/key_ownership.cc mvcc/mutation.cc
    mvcc/skip_path.cc mvcc/time_index.cc mvcc/version_cache.cc mvcc/versions.cc
    mvcc/write_set.cc
    mvcc/sweeper.cc mvcc/value_collector.cc
    read/changes.cc read/compares.cc read/range.cc read/scrub.cc
    read/descending.cc read/key_history.cc read/state_hash.cc read/usage.cc
    lease/leases.cc
    auth/access.cc auth/auth_store.cc auth/logins.cc
    dedup/large_responses.cc dedup/lookup.cc dedup/records.cc dedup/request_id.cc
    dedup/response_codec.cc dedup/table.cc
    shard/command_placement.cc shard/export.cc shard/import.cc shard/shard_record.cc
    shard/grant_fences.cc shard/placement.cc shard/rollback.cc shard/shard_commands.cc
    standby/standby.cc standby/standby_record.cc
    balancer_records.cc change_feed.cc lease_reads.cc metadata_reads.cc repair_reads.cc
    alarms.cc check_values.cc command_runner.cc probe_write.cc read_view.cc snapshot_view.cc
    shard_reads.cc state_machine.cc store_import.cc txn.cc
  DEPS
    synod::common synod::engine
    absl::btree absl::flat_hash_map absl::function_ref
    absl::inlined_vector absl::synchronization
  PRIVATE_DEPS absl::flat_hash_set PkgConfig::liblz4 PkgConfig::xxhash)
synod_raise_inlining_limit(synod_kv)
# The linker can omit the table only if it is a separate member of the archive.
set_source_files_properties(model/version_table.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
