# The parts of client calls that involve several shards. attachment.h connects them to the API.
synod_library(sharding_calls
  SOURCES
    attachment.cc gatherer.cc lease_keys.cc read_placement.cc scan_pages.cc scan_service.cc
    shard_alarms.cc shard_handlers.cc shard_scan.cc shard_services.cc sharded_backup.cc
  DEPS synod::api synod::common synod::etcd_snapshot synod::kv synod::protos absl::synchronization)
