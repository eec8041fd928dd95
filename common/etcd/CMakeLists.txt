# Definitions shared by nodes and balancers: methods, metadata names, and session writes.
synod_library(etcd
  SOURCES methods.cc session_write.cc
  DEPS absl::span absl::status absl::strings
  PRIVATE_DEPS absl::flat_hash_map)

synod_library(shard_map SOURCES shard_map.cc DEPS synod::protos absl::strings)

synod_library(etcd_http SOURCES http_responses.cc DEPS synod::http)
