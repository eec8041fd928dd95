# Creates data directories without a running cluster. Used by both synodctl and synod-node.
synod_library(recovery
  SOURCES restore.cc
  DEPS synod::backup synod::base
  PRIVATE_DEPS synod::membership synod::net synod::rocksdb_engine synod::storage)
