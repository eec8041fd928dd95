# Links jemalloc into a program. It is meant for programs that allocate memory on one thread and
# free it on another, because glibc's allocator handles that pattern slowly. Sanitizer builds use
# the sanitizer's allocator instead.
synod_library(allocator)
if(NOT SYNOD_SANITIZER)
  target_sources(synod_allocator INTERFACE allocator.cc)
  target_link_libraries(synod_allocator INTERFACE PkgConfig::jemalloc)
endif()
