# Converts the store to and from etcd snapshots. Independent of the API, node and consensus code.
synod_library(etcd_snapshot
  SOURCES
    backup_file.cc backup_stream.cc bolt_file.cc bolt_page.cc bolt_writer.cc etcd_store.cc
    sorted_records.cc
  DEPS synod::common synod::engine synod::kv absl::function_ref
  PRIVATE_DEPS synod::protos absl::flat_hash_set PkgConfig::isal PkgConfig::xxhash)
