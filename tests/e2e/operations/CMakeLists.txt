# End-to-end tests of operator tasks.
synod_e2e_test(migration_test)
synod_e2e_test(stop_signal_test)
target_compile_definitions(stop_signal_test PRIVATE
  SYNOD_FAULTY_RESOLVER="$<TARGET_FILE:faulty_resolver>" SYNOD_SLOW_DISK="$<TARGET_FILE:slow_disk>")
synod_e2e_test(auto_join_test)
target_sources(auto_join_test PRIVATE auto_cluster.cc)
target_link_libraries(auto_join_test PRIVATE synod::peers)
synod_e2e_test(disaster_recovery_test)
synod_e2e_test(etcd_config_test)
target_sources(etcd_config_test PRIVATE tracing_test.cc)
