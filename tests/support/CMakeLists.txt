# Utilities for tests that run real processes. Cluster fixtures, which need protos, are in
# tests/e2e.
synod_test_library(test_support
  SOURCES await.cc process/delay_proxy.cc process/http_get.cc process/process.cc process/temp_dir.cc process/tcp_ports.cc
  DEPS synod::base absl::status absl::statusor absl::strings absl::time absl::synchronization Threads::Threads)
target_compile_definitions(synod_test_support PRIVATE SYNOD_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
# In-memory storage engine for the simulator and the state machine tests.
synod_library(memory_engine
  SOURCES memory_disk.cc memory_engine.cc memory_tree.cc
  DEPS synod::engine absl::synchronization
  PRIVATE_DEPS PkgConfig::xxhash)
# In-memory file system with fault injection. It is optimized because the simulator runs on it.
synod_library(fault_env
  SOURCES
    disk/damage.cc disk/disk_image.cc disk/disk_state.cc disk/fault_env.cc disk/manifest_copies.cc
  DEPS synod::base synod::storage absl::strings)
add_subdirectory(http2)
