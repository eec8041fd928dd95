# Load balancing policies and routing. This library performs no I/O. The caller supplies the current
# time and the random number generator.
#
# The sources are found by a pattern, so that a new policy has to be listed only in policy.cc.
file(GLOB policy_sources CONFIGURE_DEPENDS *.cc)
synod_library(policies
  SOURCES ${policy_sources}
  DEPS synod::etcd synod::view
  PRIVATE_DEPS absl::flat_hash_map PkgConfig::xxhash)
