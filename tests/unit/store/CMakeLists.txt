add_subdirectory(kv)
add_subdirectory(watch)
add_subdirectory(etcd_snapshot)
