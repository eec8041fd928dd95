// Keeps RocksDB's MANIFEST, CURRENT, OPTIONS and IDENTITY files in a FileMirror. Thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_MIRROR_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_MIRROR_H_

#include <rocksdb/file_system.h>

#include <memory>
#include <string>

#include "services/storage/file_mirror.h"

namespace synod::storage {

// Adds those files of the database in `dir` to `mirror`, and returns a file system that keeps the
// copies current. `mirror` must outlive the result.
std::shared_ptr<rocksdb::FileSystem> NewMirroringFileSystem(
    const std::shared_ptr<rocksdb::FileSystem>& base, const std::string& dir, FileMirror* mirror);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_MIRROR_H_
