#include "services/node/reloader.h"

#include <string>

#include "common/log/audit_record.h"

namespace synod::node {

void Reloader::Reload() {
  const absl::Status status = check_();
  const std::string error(status.message());
  logger_->Audit(
      {.action = "ReloadConfiguration", .outcome = AuditOutcomeOf(status), .error = error});
  if (status.ok()) {
    logger_->Info("configuration reloaded");
  } else {
    logger_->Error("failed to reload configuration; keeping the previous settings")
        .AsTransition()
        .With("error", error);
  }

  const absl::MutexLock lock(&mutex_);
  if (status.ok()) return rejection_.reset();
  // Every client can read a condition, and the error for an invalid file may quote a secret.
  rejection_ = ReloadRejection{
      .start_time = rejection_ ? rejection_->start_time : clock_->Monotonic(),
      .reason = absl::IsFailedPrecondition(status) ? error : "the file is invalid; see the log"};
}

std::optional<ReloadRejection> Reloader::rejection() const {
  const absl::MutexLock lock(&mutex_);
  return rejection_;
}

}  // namespace synod::node
