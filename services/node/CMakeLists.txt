add_subdirectory(datadir)
add_subdirectory(migration)
add_subdirectory(recovery)

# All of the node's code except main() is in a library, so that tests can run a whole cluster in one
# process.
synod_library(node
  SOURCES
    bootstrap.cc http_endpoints.cc load_meter.cc metrics.cc node.cc peer_endpoint.cc
    member_certificates.cc nested_data_dir.cc reloader.cc restarter.cc
    auto_tls.cc etcd_data_dir.cc etcdutl_restore.cc force_new_cluster.cc threads.cc
    config/etcd_flags.cc
    config/listeners.cc
    config/options.cc
    config/tracing_flags.cc
    cluster_clock.cc condition_tracker.cc health_monitor.cc size_history.cc stall_handover.cc
    election_recorder.cc shard_monitor.cc
  DEPS
    synod::api synod::cluster synod::common synod::peers synod::storage
    synod::sharding_protocol synod::sharding_transport
    synod::datadir absl::synchronization prometheus-cpp::core
  PRIVATE_DEPS synod::migration synod::recovery synod::rocksdb_engine
    OpenSSL::SSL)

synod_binary(synod-node SOURCES main.cc
  DEPS synod::allocator synod::commit synod::node synod::common synod::sharding_calls)
