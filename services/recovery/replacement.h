// Replaces the log and the state of a data directory atomically. A data directory may be a mount
// point, so it cannot be renamed itself. The new files are instead prepared in a work directory and
// then renamed to <data-dir>/committed-recovery. That rename is the commit point. The remaining
// steps move the files into place, and they can be repeated after a crash.
//
// Thread safety: stateless. The caller must hold the lock on the data directory, except for the
// two predicates.
#ifndef SYNOD_SERVICES_RECOVERY_REPLACEMENT_H_
#define SYNOD_SERVICES_RECOVERY_REPLACEMENT_H_

#include <string>

#include "absl/status/status.h"
#include "services/storage/env.h"

namespace synod::recovery {

// Replaces the contents of `data_dir` with log/ and state/ from `new_dir`, which must be durable
// and on the same file system. The old contents, if any, move to pre-recovery/, replacing those of
// an earlier recovery. After an error or a crash, FinishReplacement() leaves either the old or the
// new contents in use.
absl::Status ReplaceDataDir(storage::Env* env, const std::string& new_dir,
                            const std::string& data_dir);

// Completes a replacement that was committed, and removes all work directories in `data_dir`.
absl::Status FinishReplacement(storage::Env* env, const std::string& data_dir);

// Returns whether a replacement was committed but not completed. Such a directory must not be used.
bool IsBeingReplaced(const std::string& data_dir);
// Returns whether FinishReplacement() has anything to do.
bool HasUnfinishedReplacement(const std::string& data_dir);

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_RECOVERY_REPLACEMENT_H_
