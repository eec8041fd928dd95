#include "tests/support/model/session_model.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace synod::kv {

void SessionModel::Open(int64_t secret) {
  if (std::ssize(sessions_) >= max_sessions_) {
    sessions_.erase(std::ranges::min_element(sessions_, {}, &Session::last_use));
  }
  sessions_.push_back({.secret = secret, .last_use = log_slot_});
}

std::optional<Result> SessionModel::Find(const etcd::SessionWrite& write, Revision revision) const {
  const auto reject = [revision](Error error) {
    return Result{.error = error, .response = {}, .revision = revision};
  };
  const auto session = std::ranges::find(sessions_, write.secret, &Session::secret);
  if (session == sessions_.end()) return reject(Error::kSessionNotFound);
  if (write.sequence < session->first_incomplete_sequence) return reject(Error::kRequestIdTooOld);
  const auto latest = session->latest_writes.find(write.slot());
  if (latest == session->latest_writes.end() || latest->second.sequence < write.sequence) {
    return std::nullopt;
  }
  if (latest->second.sequence > write.sequence) return reject(Error::kRequestIdTooOld);
  return latest->second.result;
}

void SessionModel::Record(const etcd::SessionWrite& write, Result result) {
  Session& session = *std::ranges::find(sessions_, write.secret, &Session::secret);
  session.last_use = log_slot_;
  session.first_incomplete_sequence =
      std::max(session.first_incomplete_sequence, write.first_incomplete_sequence);
  result.is_duplicate = true;
  session.latest_writes[write.slot()] = {write.sequence, std::move(result)};
}

}  // namespace synod::kv
