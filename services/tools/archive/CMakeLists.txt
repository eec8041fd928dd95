# Continuous backups, object storage and the encryption of backups. Only synodctl links this
# library.
synod_library(archive PROFILE light
  SOURCES
    curl_transfer.cc directory_store.cc envelope.cc keys.cc object_store.cc s3_config.cc
    s3_store.cc snapshot_file.cc aws_credentials.cc aws_request.cc
    archive_reader.cc catalog.cc layout.cc object_io.cc restore.cc
    agent/agent.cc agent/base_writer.cc agent/journal.cc agent/maintainer.cc agent/policy.cc
    agent/tailer.cc
  DEPS synod::etcd_snapshot synod::common synod::protos absl::btree absl::function_ref CURL::libcurl
  PRIVATE_DEPS
    synod::storage Boost::headers PkgConfig::sodium
    PkgConfig::xxhash PkgConfig::libzstd absl::str_format absl::flat_hash_set
    nlohmann_json::nlohmann_json)
