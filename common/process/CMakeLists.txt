# Links jemalloc into a program. Use this library if the program allocates memory on one thread and
# frees it on another. glibc's allocator handles that pattern slowly. In a sanitizer build, the
# sanitizer's allocator is used instead.
synod_library(allocator)
if(NOT SYNOD_SANITIZER)
  target_sources(synod_allocator INTERFACE allocator.cc)
  target_link_libraries(synod_allocator INTERFACE PkgConfig::jemalloc)
endif()

synod_library(stop_signals SOURCES stop_signals.cc DEPS synod::base absl::synchronization)
synod_library(service_manager SOURCES service_manager.cc DEPS synod::log)
