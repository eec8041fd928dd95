# Creates data directories without a running cluster, from a backup or from the directory of a
# surviving member. Used by both synodctl and synod-node.
#
#   restore.h       a backup -> a data directory
#   survivor.h      a data directory -> a backup, with the values that selection.h picks
#                   and, in a sharded cluster, the keys that shard_copies.h picks
#   new_cluster.h   combines the two, and installs the result atomically (replacement.h)
synod_library(recovery
  SOURCES
    compressed_spool.cc new_cluster.cc replacement.cc restore.cc selection.cc shard_copies.cc
    survivor.cc
  DEPS synod::etcd_snapshot synod::common synod::storage
  PRIVATE_DEPS synod::cluster synod::datadir synod::rocksdb_engine)
