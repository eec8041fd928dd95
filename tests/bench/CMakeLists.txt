synod_binary(bench-plot SOURCES report/plot_main.cc DEPS synod::bench nlohmann_json::nlohmann_json)
synod_binary(watch-bench SOURCES micro/watch.cc DEPS synod::bench synod::stubs
  absl::synchronization)
synod_command_test(fault_checks_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/faults/test.sh LABELS clients TIMEOUT 900)

synod_library(queueing SOURCES queueing/simulation.cc DEPS synod::balancer)
synod_binary(queueing-bench SOURCES queueing/main.cc DEPS synod::queueing absl::str_format)

# Microbenchmarks that are only run manually (see docs/internals/testing.md).
synod_binary(log-sync-bench SOURCES micro/log_sync.cc DEPS synod::storage)
synod_binary(kv-apply-bench
  SOURCES micro/kv_apply.cc DEPS synod::kv synod::rocksdb_engine absl::str_format)

synod_binary(grpc-server-bench
  SOURCES micro/grpc_server.cc DEPS synod::allocator synod::common synod::stubs)
set_target_properties(grpc-server-bench PROPERTIES EXCLUDE_FROM_ALL ON)
