# Plans and applies `synodctl undo`. Independent of gRPC.
synod_library(undo
  SOURCES apply.cc plan_file.cc planner.cc restore_record.cc
  DEPS
    synod::archive synod::common synod::protos synod::storage absl::flat_hash_map absl::function_ref
  PRIVATE_DEPS synod::etcd_snapshot PkgConfig::xxhash)
