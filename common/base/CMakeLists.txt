# Basic utilities used by all other targets. The headers of `base` depend only on Abseil.
synod_library(base
  SOURCES
    check.cc cluster_uuid.cc descriptor_budget.cc fair_pool.cc fair_share.cc memory_budget.cc
    random.cc utf8.cc work_pool.cc
  DEPS absl::status absl::statusor absl::strings absl::synchronization absl::time
    Threads::Threads)

synod_library(sha256 DEPS absl::strings OpenSSL::Crypto)

# Links jemalloc into programs that free memory on a different thread than the one that allocated
# it, which is slow with glibc. Sanitizer builds use the sanitizer's allocator instead.
synod_library(allocator)
if(NOT SYNOD_SANITIZER)
  target_sources(synod_allocator INTERFACE allocator.cc)
  target_link_libraries(synod_allocator INTERFACE PkgConfig::jemalloc)
endif()
