# Backups: the store as an etcd snapshot, and back. Knows no client, no node and no consensus.
synod_library(backup
  SOURCES
    backup_file.cc backup_stream.cc bolt_file.cc bolt_page.cc bolt_writer.cc etcd_store.cc
    sorted_records.cc stored_auth.cc
  DEPS synod::base synod::engine synod::kv synod::sha256 absl::function_ref
  PRIVATE_DEPS synod::protos absl::flat_hash_set PkgConfig::xxhash)
