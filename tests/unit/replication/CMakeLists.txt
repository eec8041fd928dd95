add_subdirectory(group)
add_subdirectory(cluster)
add_subdirectory(peers)
