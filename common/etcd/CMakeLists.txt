# Definitions shared by nodes and balancers: methods, metadata names, and outcomes of failed calls.
synod_library(etcd
  SOURCES methods.cc outcome.cc session_write.cc
  DEPS absl::span absl::status absl::strings
  PRIVATE_DEPS absl::cord absl::flat_hash_map)

synod_library(etcd_http SOURCES http_responses.cc DEPS synod::http)
