# Runs Paxos and the store as a member of a cluster.
add_subdirectory(group)
add_subdirectory(repair)
add_subdirectory(cluster)
add_subdirectory(peers)
