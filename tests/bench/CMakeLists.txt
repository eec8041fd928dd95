synod_library(bench
  SOURCES
    client.cc report/histogram.cc load.cc report/plot.cc cpu_time.cc report/report.cc worker.cc workload.cc
  DEPS synod::base synod::http synod::net synod::tls absl::status absl::statusor absl::strings absl::time
  PRIVATE_DEPS
    synod::grpc_service synod::grpc_text synod::protos synod::url absl::str_format nlohmann_json::nlohmann_json)
synod_binary(synod-bench SOURCES main.cc DEPS synod::allocator synod::bench synod::config)
synod_binary(bench-plot SOURCES report/plot_main.cc DEPS synod::bench nlohmann_json::nlohmann_json)
synod_binary(watch-bench SOURCES micro/watch.cc DEPS synod::bench synod::stubs absl::synchronization)
synod_test(bench_test
  SOURCES report/histogram_test.cc load_test.cc report/report_test.cc schedule_test.cc workload_test.cc
  DEPS synod::bench synod::grpc_service synod::protos nlohmann_json::nlohmann_json
  LABELS integration)

# Microbenchmarks that are only run manually (see docs/benchmarks.md).
synod_binary(log-sync-bench SOURCES micro/log_sync.cc DEPS synod::storage)
synod_binary(kv-apply-bench
  SOURCES micro/kv_apply.cc DEPS synod::kv synod::rocksdb_engine absl::str_format)
