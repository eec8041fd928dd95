# The storage code is split into three targets so that the state machine and its tests do not have
# to link RocksDB.

# The engine interface and the record format of the value log.
synod_library(engine
  SOURCES engine/value_record.cc
  DEPS synod::common absl::status absl::statusor absl::strings
  PRIVATE_DEPS PkgConfig::xxhash)

# The filesystem abstraction, the acceptor log and snapshots.
synod_library(storage
  SOURCES
    disk_budget.cc durable_file.cc media.cc pacer.cc posix_env.cc read_watch.cc sealed.cc
    snapshot/snapshot.cc snapshot/snapshot_download.cc snapshot/state_directories.cc
    log/acceptor_log.cc log/log_recovery.cc log/slot_index.cc
    log/identity.cc log/log_files.cc log/manifest.cc log/record_codec.cc
    log/sequence_ranges.cc
    log/segment.cc log/segment_pool.cc
    log/segment_scan.cc log/tolerant_read.cc
  DEPS synod::common synod::paxos absl::btree absl::synchronization Threads::Threads
  PRIVATE_DEPS synod::engine PkgConfig::xxhash)

# The production engine. It links Debian's static RocksDB library, because the shared library makes
# a node about 20% slower. RocksDB updates a thread-local counter on every key comparison. In a
# shared library, each such update requires a call into the dynamic loader.
synod_library(rocksdb_engine
  SOURCES
    engine/btree_memtable.cc engine/key_index.cc engine/rocksdb_engine.cc engine/rocksdb_options.cc
    engine/rocksdb_pacing.cc engine/rocksdb_status.cc engine/value_log_manifest.cc
    engine/range_compactor.cc engine/rocksdb_manifest.cc engine/table_parity.cc engine/value_log.cc
    engine/rocksdb_file_system.cc engine/shared_files.cc engine/shortage_waiter.cc
    engine/value_log_worker.cc
  DEPS synod::engine synod::storage
  PRIVATE_DEPS RocksDB::rocksdb PkgConfig::xxhash)
