# Basic utilities used by all other targets. The headers of `base` depend only on Abseil. The target
# also contains common/limits (resource limits) and common/sync (threading primitives), because they
# are too small for targets of their own.
synod_library(base
  SOURCES
    check.cc cluster_uuid.cc random.cc utf8.cc
    ../limits/descriptor_budget.cc ../limits/fair_pool.cc ../limits/fair_share.cc
    ../limits/memory_budget.cc
    ../sync/work_pool.cc
  DEPS absl::status absl::statusor absl::strings absl::synchronization absl::time
    Threads::Threads)

synod_library(sha256 DEPS absl::strings OpenSSL::Crypto)
