# Basic utilities used by all other targets. The headers of `base` depend only on Abseil. The target
# also contains common/limits (resource limits), which is too small for a target of its own.
synod_library(base
  SOURCES
    byte_size.cc check.cc cluster_uuid.cc random.cc suggestion.cc time_text.cc utf8.cc version.cc
    ../limits/descriptor_budget.cc ../limits/fair_pool.cc ../limits/fair_share.cc
    ../limits/memory_budget.cc ../limits/resource_limits.cc
    work_pool.cc
  DEPS absl::status absl::statusor absl::strings absl::synchronization absl::time
    Threads::Threads)
target_compile_definitions(synod_base PRIVATE SYNOD_RELEASE="${PROJECT_VERSION}")

# Defines BuildCommit() (see version.h). Only programs link this library.
add_custom_target(synod_write_commit
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=${CMAKE_CURRENT_BINARY_DIR}/commit.cc
    -P ${CMAKE_SOURCE_DIR}/cmake/WriteCommit.cmake
  BYPRODUCTS commit.cc COMMENT "Checking the commit" VERBATIM)
add_library(synod_commit OBJECT ${CMAKE_CURRENT_BINARY_DIR}/commit.cc)
set_target_properties(synod_commit PROPERTIES UNITY_BUILD OFF)
add_dependencies(synod_commit synod_write_commit)
add_library(synod::commit ALIAS synod_commit)

synod_library(sha256 DEPS absl::strings OpenSSL::Crypto)
