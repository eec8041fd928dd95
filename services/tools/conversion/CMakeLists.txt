# `synodctl convert`, which turns a data directory of release 1.1.0 into one of this release. This
# is the only code that knows the records and commands of 1.1.0.
synod_library(conversion
  SOURCES convert.cc old_commands.cc old_log.cc old_records.cc old_state.cc
  DEPS synod::common
  PRIVATE_DEPS synod::datadir synod::kv synod::protos synod::recovery synod::rocksdb_engine
    RocksDB::rocksdb)
