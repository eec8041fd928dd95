// Detects changes of a configuration file by polling its contents. Unlike inotify, that also works
// if a symbolic link or a parent directory is replaced, which is how Kubernetes updates a
// ConfigMap.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CONFIG_FILE_WATCHER_H_
#define SYNOD_BALANCER_CONFIG_FILE_WATCHER_H_

#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "common/config/user_file.h"

namespace synod::balancer {

class FileWatcher {
 public:
  explicit FileWatcher(std::string path)
      : path_(std::move(path)), reported_(ReadUserFile(path_)), previous_(reported_) {}

  // Returns true once for each change. New contents count only after two polls have seen them, and
  // an empty file never does, because an editor may be in the middle of writing it.
  bool Poll() {
    const absl::StatusOr<std::string> current = ReadUserFile(path_);
    const bool is_stable = std::exchange(previous_, current) == current;
    if (!is_stable || current == reported_ || (current.ok() && current->empty())) return false;
    reported_ = current;
    return true;
  }

 private:
  const std::string path_;
  absl::StatusOr<std::string> reported_;
  absl::StatusOr<std::string> previous_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONFIG_FILE_WATCHER_H_
