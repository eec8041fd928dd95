// Files that belong to several copies of the engine. Checkpoints share files through hard links,
// and disaster recovery shares them through symbolic links. A shared file must neither grow nor
// shrink, because the other copies would change too.
//
// Thread safety: only the writer of a log may call CheckpointValueLog(). The other functions are
// thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_SHARED_FILES_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_SHARED_FILES_H_

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "services/storage/engine/value_log.h"

namespace synod::storage {

// Seals `log` and adds its files to the checkpoint in `dir`, as hard links if possible.
absl::Status CheckpointValueLog(ValueLog& log, const std::string& dir);

// Returns true if truncating `path` affects no other path. Returns false on an error.
bool IsUnsharedFile(const std::string& path);

inline constexpr int64_t kShrinkBytes = 1 << 20;

// Truncates the file at `path` by up to kShrinkBytes. Returns false and leaves the file unchanged
// if it is not larger than that, if it is a symbolic link or has other hard links, or on an error.
bool ShrinkUnsharedFile(const std::string& path);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_SHARED_FILES_H_
