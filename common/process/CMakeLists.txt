# Links jemalloc into programs that free memory on a different thread than the one that allocated
# it, which is slow with glibc. Sanitizer builds use the sanitizer's allocator instead.
synod_library(allocator)
if(NOT SYNOD_SANITIZER)
  target_sources(synod_allocator INTERFACE allocator.cc)
  target_link_libraries(synod_allocator INTERFACE PkgConfig::jemalloc)
endif()
