synod_library(balancing_simulation SOURCES simulation.cc workload.cc DEPS synod::balancer
  absl::str_format)
synod_binary(balancing-sweep SOURCES sweep.cc DEPS synod::balancing_simulation)
