# synod-bench, a load generator for any server of the etcd API.
synod_library(bench
  SOURCES
    client.cc compactor.cc resource_usage.cc load.cc load_worker.cc object_text.cc plot.cc
    report.cc revision_table.cc watchers.cc workload.cc
  DEPS
    synod::common absl::status absl::statusor absl::strings
    absl::synchronization absl::time
  PRIVATE_DEPS
    synod::protos absl::cleanup absl::str_format
    nlohmann_json::nlohmann_json)
synod_binary(synod-bench SOURCES main.cc
  DEPS synod::allocator synod::bench synod::commit synod::common)
