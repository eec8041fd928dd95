# Lets find_package(Synod) define synod::stubs. The stubs are generated in the calling project's
# build, because generated code works only with the release of Protocol Buffers that produced it.
if(NOT TARGET synod::stubs)
  add_subdirectory(${CMAKE_CURRENT_LIST_DIR}/../protos ${CMAKE_BINARY_DIR}/synod-protos
    EXCLUDE_FROM_ALL)
endif()
