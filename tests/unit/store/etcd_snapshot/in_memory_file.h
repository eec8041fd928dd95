// Test helper that reads a bbolt database from a string instead of from disk.
#ifndef SYNOD_TESTS_UNIT_STORE_ETCD_SNAPSHOT_IN_MEMORY_FILE_H_
#define SYNOD_TESTS_UNIT_STORE_ETCD_SNAPSHOT_IN_MEMORY_FILE_H_

#include <string>

#include "absl/status/statusor.h"
#include "services/store/etcd_snapshot/bolt_file.h"

namespace synod::etcd_snapshot {

// `file` holds the contents of the database and must outlive the returned BoltFile.
inline absl::StatusOr<BoltFile> OpenInMemory(const std::string& file) {
  const auto read = [&file](uint64_t offset, size_t bytes) -> absl::StatusOr<std::string> {
    return offset < file.size() ? file.substr(offset, bytes) : std::string();
  };
  return BoltFile::Open(read, file.size());
}

}  // namespace synod::etcd_snapshot

#endif  // SYNOD_TESTS_UNIT_STORE_ETCD_SNAPSHOT_IN_MEMORY_FILE_H_
