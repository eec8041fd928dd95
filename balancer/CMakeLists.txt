add_subdirectory(view)
add_subdirectory(policies)
add_subdirectory(failover)
add_subdirectory(proxy)
add_subdirectory(console)
add_subdirectory(control)

synod_binary(synod-balancer
  SOURCES main.cc options.cc pool_options.cc pool_set.cc route_options.cc
  DEPS synod::allocator synod::commit synod::control synod::grpc_credentials synod::proxy
    synod::config synod::log synod::metrics synod::service_manager synod::stop_signals
    synod::gateway_text nlohmann_json::nlohmann_json)
