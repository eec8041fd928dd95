# What the balancer knows: immutable values and the counters that measure backends. Pure.
synod_library(view
  SOURCES backend_stats.cc peak_ewma.cc view.cc
  DEPS synod::base synod::etcd)
