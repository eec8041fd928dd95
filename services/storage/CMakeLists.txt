# Three targets, so that the state machine and its tests link no RocksDB.

# The engine's interface.
synod_library(engine DEPS synod::base absl::status absl::statusor absl::strings)

# The filesystem seam, the acceptor log and snapshots.
synod_library(storage
  SOURCES
    durable_file.cc posix_env.cc sealed.cc snapshot/snapshot.cc snapshot/snapshot_download.cc snapshot/state_directories.cc
    log/acceptor_log.cc log/identity.cc log/log_files.cc log/log_recovery.cc log/manifest.cc
    log/record_codec.cc log/segment/segment.cc log/segment/segment_pool.cc log/segment/segment_recovery.cc
    log/segment/segment_scan.cc log/sequence_ranges.cc log/slot_index.cc log/segment/tolerant_read.cc
  DEPS synod::base synod::paxos absl::btree absl::synchronization Threads::Threads
  PRIVATE_DEPS PkgConfig::xxhash)

# The production engine. Debian's RocksDB, the static library: the shared one asks the loader for a
# thread-local counter at each comparison of keys, which costs a node a fifth of its speed.
synod_library(rocksdb_engine
  SOURCES engine/rocksdb_engine.cc engine/rocksdb_options.cc engine/rocksdb_status.cc
  DEPS synod::engine
  PRIVATE_DEPS RocksDB::rocksdb)
