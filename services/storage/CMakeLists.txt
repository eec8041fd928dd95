# Three targets, so that the state machine and its tests link no RocksDB.

# The engine's interface.
synod_library(engine DEPS synod::base absl::status absl::statusor absl::strings)

# The filesystem seam, the acceptor log and snapshots.
synod_library(storage
  SOURCES
    durable_file.cc posix_env.cc sealed.cc snapshot.cc snapshot_download.cc state_directories.cc
    log/acceptor_log.cc log/identity.cc log/log_files.cc log/log_recovery.cc log/manifest.cc
    log/record_codec.cc log/segment.cc log/segment_pool.cc log/segment_recovery.cc
    log/segment_scan.cc log/sequence_ranges.cc log/slot_index.cc log/tolerant_read.cc
  DEPS synod::base synod::paxos absl::btree absl::synchronization Threads::Threads
  PRIVATE_DEPS PkgConfig::xxhash)

# The production engine. Debian's RocksDB, the static library: the shared one asks the loader for a
# thread-local counter at each comparison of keys, which costs a node a fifth of its speed.
synod_library(rocksdb_engine
  SOURCES rocksdb_engine.cc rocksdb_options.cc rocksdb_status.cc
  DEPS synod::engine
  PRIVATE_DEPS RocksDB::rocksdb)
