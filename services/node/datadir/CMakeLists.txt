# The layout of a member's data directory. Both the node and offline recovery use it.
synod_library(datadir
  SOURCES cluster_files.cc data_dir.cc data_dir_lock.cc rocksdb_state_store.cc wal_dir.cc
  DEPS synod::cluster
  PRIVATE_DEPS synod::rocksdb_engine)
