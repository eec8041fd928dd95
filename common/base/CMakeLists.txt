# What everything stands on. Headers of `base` need Abseil only.
synod_library(base
  SOURCES
    check.cc cluster_uuid.cc descriptor_budget.cc fair_pool.cc fair_share.cc memory_budget.cc
    random.cc utf8.cc work_pool.cc
  DEPS absl::status absl::statusor absl::strings absl::synchronization absl::time
    Threads::Threads)

synod_library(sha256 DEPS absl::strings OpenSSL::Crypto)

# For programs whose threads free what others have allocated, which glibc is slow at. A sanitizer
# brings an allocator of its own.
synod_library(allocator)
if(NOT SYNOD_SANITIZER)
  target_sources(synod_allocator INTERFACE allocator.cc)
  target_link_libraries(synod_allocator INTERFACE PkgConfig::jemalloc)
endif()
