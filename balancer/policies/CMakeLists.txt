# Load balancing policies and routing. This library performs no I/O. The caller supplies the current
# time and the random number generator.
synod_library(policies
  SOURCES
    least_request.cc
    performance.cc
    policy.cc
    random.cc
    retry.cc
    round_robin.cc
    router.cc
    weighted.cc
  DEPS synod::etcd synod::view
  PRIVATE_DEPS absl::flat_hash_map)
