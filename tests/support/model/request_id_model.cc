#include "tests/support/model/request_id_model.h"

#include <cstdint>
#include <iterator>

namespace synod::kv {

RequestIdModel::Key RequestIdModel::KeyOf(const std::string& request_id) {
  return {std::stoll(request_id), request_id};  // A request ID starts with a revision.
}

std::optional<Result> RequestIdModel::Find(const std::string& request_id, Revision revision) const {
  const Key key = KeyOf(request_id);
  if (const auto found = results_.find(key); found != results_.end()) return found->second;
  if (key.first > max_evicted_revision_) return std::nullopt;
  return Result{.error = Error::kRequestIdTooOld, .response = {}, .revision = revision};
}

Revision RequestIdModel::Record(const std::string& request_id, Result result) {
  result.is_duplicate = true;
  Result& stored = results_[KeyOf(request_id)] = std::move(result);
  const auto ids_at_current_revision =
      std::distance(results_.lower_bound({stored.revision, ""}), results_.end());
  if (ids_at_current_revision >= limits_.guaranteed_entries / 2) ++stored.revision;
  const Revision revision = stored.revision;

  const int64_t size = std::ssize(results_);
  if (size > limits_.max_entries &&
      size - limits_.eviction_batch_size >= limits_.guaranteed_entries) {
    for (int64_t i = 0; i < limits_.eviction_batch_size; ++i) {
      max_evicted_revision_ = results_.extract(results_.begin()).key().first;
    }
  }
  return revision;
}

}  // namespace synod::kv
