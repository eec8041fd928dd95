# The simulator also runs this library.
synod_library(stall_handover SOURCES stall_handover.cc DEPS synod::cluster synod::protos)

# All of the node's code except main() is in a library, so that tests can run a whole cluster in one
# process.
synod_library(node
  SOURCES
    bootstrap.cc http_endpoints.cc load_meter.cc metrics.cc node.cc peer_endpoint.cc
    auto_tls.cc etcd_data_dir.cc force_new_cluster.cc threads.cc
    config/etcd_flags.cc
    config/options.cc
    condition_tracker.cc health_monitor.cc size_history.cc
    shard/shard_link.cc shard/shard_monitor.cc shard/shard_transport.cc
  DEPS
    synod::api synod::cluster synod::config synod::log synod::metrics synod::peers synod::storage
    synod::diagnosis synod::datadir synod::url absl::synchronization prometheus-cpp::core
    synod::stall_handover
  PRIVATE_DEPS synod::etcd_http synod::recovery synod::rocksdb_engine synod::service_manager
    OpenSSL::SSL)

synod_binary(synod-node SOURCES main.cc
  DEPS synod::allocator synod::commit synod::node synod::service_manager synod::stop_signals)
