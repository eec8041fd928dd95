# The immutable routing view and the per-backend statistics. This library performs no I/O.
synod_library(view
  SOURCES
    backend_stats.cc completed_calls.cc latency_histogram.cc
    view.cc
  DEPS synod::base synod::etcd absl::flat_hash_map absl::status absl::synchronization)
