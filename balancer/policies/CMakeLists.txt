# Picks the backend of the next call. Pure: time and randomness come in with each pick.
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
