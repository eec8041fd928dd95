# etcd's data model. Nothing here knows about consensus or the network.
add_subdirectory(kv)
add_subdirectory(watch)
add_subdirectory(etcd_snapshot)
