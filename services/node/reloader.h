// Handles SIGHUP. A node reads its settings only at startup, so a reload succeeds only if no key
// has changed. Otherwise, it is rejected, and the node reports a condition until it restarts or a
// later reload succeeds. Certificates do not depend on this (see common/tls/tls_context.h).
//
// Thread safety: Reload() must be called by one thread. rejection() is thread-safe.
#ifndef SYNOD_SERVICES_NODE_RELOADER_H_
#define SYNOD_SERVICES_NODE_RELOADER_H_

#include <functional>
#include <optional>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/node/condition_tracker.h"

namespace synod::node {

class Reloader {
 public:
  // `check` reads the configuration again, and fails like ParseNodeOptions() in a reload. `logger`
  // and `clock` must outlive this object.
  Reloader(std::function<absl::Status()> check, Logger* logger, const Clock* clock)
      : check_(std::move(check)), logger_(logger), clock_(clock) {}

  // Logs and audits the outcome. May block on the files.
  void Reload();

  // Returns nullopt unless the last reload was rejected.
  std::optional<ReloadRejection> rejection() const;

 private:
  const std::function<absl::Status()> check_;
  Logger* const logger_;
  const Clock* const clock_;
  mutable absl::Mutex mutex_;
  std::optional<ReloadRejection> rejection_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_RELOADER_H_
