# The node without main(), so that tests can run a whole cluster in one process.
synod_library(node
  SOURCES
    cluster_files.cc cluster_identity.cc
    data_dir.cc http_endpoints.cc identity.cc bootstrap.cc lease_router.cc load_meter.cc
    member_changes.cc membership.cc metrics.cc node.cc node_backend.cc options.cc
    snapshot_receiver.cc disk_space_monitor.cc status_cache.cc threads.cc
  DEPS
    synod::api synod::config synod::group synod::log synod::metrics synod::peers
    synod::storage synod::url
    absl::synchronization prometheus-cpp::core
  PRIVATE_DEPS synod::rocksdb_engine OpenSSL::Crypto)

synod_binary(synod-node SOURCES main.cc DEPS synod::allocator synod::node)
