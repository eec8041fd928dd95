synod_library(bench
  SOURCES
    client/blocking_client.cc client/client.cc
    load/compactor.cc load/histogram.cc load/load.cc load/revision_table.cc load/watchers.cc
    load/worker.cc load/workload.cc
    report/plot.cc report/report.cc system/cpu_time.cc system/disk.cc
  DEPS
    synod::base synod::http synod::net synod::tls absl::status absl::statusor absl::strings
    absl::synchronization absl::time
  PRIVATE_DEPS
    synod::grpc_service synod::grpc_text synod::protos synod::url absl::cleanup absl::str_format
    nlohmann_json::nlohmann_json)
synod_binary(synod-bench SOURCES main.cc
  DEPS synod::allocator synod::bench synod::commit synod::config)
synod_binary(bench-plot SOURCES report/plot_main.cc DEPS synod::bench nlohmann_json::nlohmann_json)
synod_binary(watch-bench SOURCES micro/watch.cc DEPS synod::bench synod::stubs absl::synchronization)
synod_test(bench_test
  SOURCES
    load/histogram_test.cc load/load_test.cc load/revision_table_test.cc load/schedule_test.cc
    load/workload_test.cc program_test.cc report/report_test.cc
  DEPS
    synod::bench synod::grpc_service synod::protos synod::test_support nlohmann_json::nlohmann_json
  LABELS integration)
target_compile_definitions(bench_test PRIVATE SYNOD_BENCH_PROGRAM="$<TARGET_FILE:synod-bench>")
add_dependencies(bench_test synod-bench)
synod_command_test(fault_checks_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/faults/test.sh LABELS clients TIMEOUT 900)

# Microbenchmarks that are only run manually (see docs/benchmarks.md).
synod_binary(log-sync-bench SOURCES micro/log_sync.cc DEPS synod::storage)
synod_binary(kv-apply-bench
  SOURCES micro/kv_apply.cc DEPS synod::kv synod::rocksdb_engine absl::str_format)
