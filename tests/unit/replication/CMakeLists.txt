add_subdirectory(group)
add_subdirectory(repair)
add_subdirectory(cluster)
add_subdirectory(peers)
