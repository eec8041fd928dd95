# The checks that precede an import of etcd's data.
synod_library(migration
  SOURCES data_limits.cc etcd_source.cc
  DEPS synod::etcd_snapshot
  PRIVATE_DEPS synod::protos synod::storage absl::flat_hash_map nlohmann_json::nlohmann_json
    PkgConfig::xxhash)
