# A node's connections to the members of other shards.
synod_library(sharding_transport
  SOURCES shard_transport.cc
  DEPS synod::common synod::protos absl::synchronization)
