# Runs Paxos and the store as a member of a cluster. interface/ has only headers: the types through
# which repair, peers and the API use a member without depending on its implementation in cluster.
add_subdirectory(group)
add_subdirectory(repair)
add_subdirectory(cluster)
add_subdirectory(peers)
