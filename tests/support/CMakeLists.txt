# Utilities for tests that run real processes. The cluster fixtures are in tests/e2e, because they
# depend on the generated protobuf code.
synod_test_library(test_support
  SOURCES await.cc process/delay_proxy.cc process/http_get.cc process/process.cc process/temp_dir.cc
    process/tcp_ports.cc
  DEPS synod::common)
# In-memory storage engine for the simulator and the state machine tests.
synod_library(memory_engine
  SOURCES memory_disk.cc memory_engine.cc memory_tree.cc
  DEPS synod::engine absl::synchronization
  PRIVATE_DEPS PkgConfig::xxhash)
# In-memory file system with fault injection. It is compiled with optimization, because the
# simulator uses it heavily.
synod_library(fault_env
  SOURCES
    disk/damage.cc disk/disk_image.cc disk/disk_state.cc disk/fault_env.cc disk/manifest_copies.cc
  DEPS synod::common synod::storage absl::strings)
# Reference model of the key-value store. It does not link synod::kv, so it cannot call the code
# that it checks.
synod_library(reference_model
  SOURCES model/key_space.cc model/queries.cc model/reference_model.cc model/request_id_model.cc
    model/session_model.cc
  DEPS synod::common absl::statusor absl::strings
  PRIVATE_DEPS PkgConfig::xxhash)
# GCC wrongly reports the inactive alternative of a moved std::variant as uninitialized.
target_compile_options(synod_reference_model PRIVATE
  $<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)
# Adds a cluster version to a program that links this library directly. Object files precede all
# archives, so the linker then omits the table in synod::kv.
add_library(synod_next_version OBJECT next_version_table.cc)
synod_apply_profile(synod_next_version optimized)
add_library(synod::next_version ALIAS synod_next_version)
add_subdirectory(http2)
