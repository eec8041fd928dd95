# The calls between shards, and the coordinator of moves. shard_member.h has an overview. Threads,
# the clock and the network are injected, so that the simulator can run the same code.
synod_library(sharding_protocol
  SOURCES
    conflicts.cc coordinator.cc local_shard.cc map_rules.cc range_copy.cc shard_admin.cc
    shard_caller.cc shard_leases.cc shard_member.cc shard_server.cc shard_syncer.cc
    shard_verifier.cc
  DEPS synod::group synod::protos)
