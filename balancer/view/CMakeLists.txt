# The immutable routing view and the per-backend statistics. This library performs no I/O.
synod_library(view
  SOURCES backend_stats.cc latency_average.cc view.cc
  DEPS synod::base synod::etcd)
