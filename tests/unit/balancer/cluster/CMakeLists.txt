synod_test(balancer_failover_test
  SOURCES message_splitter_test.cc resumable_stream_test.cc session_pool_test.cc
  DEPS synod::balancer synod::protos)
synod_test(balancer_sharding_test
  SOURCES shard_routing_test.cc watch_multiplexer_test.cc
  DEPS synod::balancer synod::protos synod::test_http2 LOAD light)
synod_test(balancer_cluster_test
  SOURCES
    client_urls_test.cc cluster_uuid_test.cc lock_withdrawal_test.cc replay_test.cc
    switch_evidence_test.cc
  DEPS synod::balancer synod::protos synod::test_http2 LOAD light)
