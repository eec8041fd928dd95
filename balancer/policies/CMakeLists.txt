# Load balancing policies and routing. Performs no I/O. The caller supplies the time and the random
# source.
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
