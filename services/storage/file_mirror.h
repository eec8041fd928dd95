// Keeps copies of small files in memory, and restores the files from them. Such files are otherwise
// read only at startup, when no good copy is left. Every change to a mirrored file must go through
// this class, or Scrub() undoes it.
//
// Thread-safe. All methods block on disk I/O and on each other.
#ifndef SYNOD_SERVICES_STORAGE_FILE_MIRROR_H_
#define SYNOD_SERVICES_STORAGE_FILE_MIRROR_H_

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "services/storage/env.h"

namespace synod::storage {

class FileMirror {
 public:
  explicit FileMirror(Env* env) : env_(env) {}

  // Mirrors the current contents of a file, unless it is missing or already mirrored.
  void Add(const std::string& path);

  // Calls `change`, which may create, replace or delete the file, and mirrors the result.
  void Update(const std::string& path, absl::FunctionRef<void()> change);

  // Calls `append`, which appends `data` through an open handle and returns true on success. If a
  // repair has replaced the file under that handle, also appends durably to the new file. Returns
  // the error of that second write.
  absl::Status Append(const std::string& path, absl::string_view data,
                      absl::FunctionRef<bool()> append);

  // Reads every file from the device, and atomically replaces it if it is different, missing or
  // unreadable. Returns DataLoss if a file remains damaged, and ResourceExhausted if one could not
  // be checked.
  absl::Status Scrub();

  // Returns the paths of the files that were repaired since the previous call.
  std::vector<std::string> TakeRepairs();

 private:
  struct Copy {
    std::optional<std::string> contents;  // Unset until the file has been readable.
    bool may_be_replaced = false;
  };

  void Load(const std::string& path) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Status ScrubFile(const std::string& path, Copy& copy) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  Env* const env_;
  absl::Mutex mutex_;
  std::map<std::string, Copy> copies_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::string> repairs_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_FILE_MIRROR_H_
