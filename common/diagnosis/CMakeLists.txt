# The health verdict that the balancer and synodctl share.
synod_library(diagnosis
  SOURCES diagnose.cc findings.cc roster.cc shards.cc
  DEPS synod::base synod::protos synod::tls
  PRIVATE_DEPS synod::shard_map absl::str_format)
