# Connects several clusters into one store (docs/internals/sharding-protocol.md). The node injects
# these libraries into the member and the API, which do not include them.
add_subdirectory(protocol)
add_subdirectory(transport)
add_subdirectory(calls)
