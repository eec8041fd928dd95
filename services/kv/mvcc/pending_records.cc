#include "services/kv/mvcc/pending_records.h"

#include <utility>

namespace synod::kv {

const PendingRecords::Bytes* PendingRecords::Find(absl::string_view key) const {
  const auto found = records_.find(key);
  return found == records_.end() ? nullptr : &found->second;
}

void PendingRecords::Set(absl::string_view key, Bytes bytes) {
  const auto [pending, inserted] = records_.try_emplace(key);
  UndoRecord& undo_record = undo_log_.emplace_back(UndoRecord{std::string(key), {}});
  if (!inserted) undo_record.old_value = std::move(pending->second);
  pending->second = std::move(bytes);
}

absl::Status PendingRecords::Walk(
    absl::string_view lower, absl::string_view upper,
    absl::FunctionRef<absl::Status(Versions::BytesVisitor)> walk_stored,
    Versions::BytesVisitor visit) const {
  auto pending = records_.lower_bound(lower);
  const auto end = upper.empty() ? records_.end() : records_.lower_bound(upper);
  bool stopped = false;
  // Visits the pending records up to and including `key`, or all remaining ones if `key` is null.
  // Returns false if the walk was stopped. Sets `*key_is_pending` if `key` itself has a pending
  // change.
  const auto visit_pending = [&](const absl::string_view* key, bool* key_is_pending) {
    while (pending != end && (key == nullptr || pending->first <= *key)) {
      if (key != nullptr && pending->first == *key) *key_is_pending = true;
      if (pending->second && !visit(pending->first, *pending->second)) stopped = true;
      ++pending;
      if (stopped) return false;
    }
    return true;
  };
  absl::Status status = walk_stored([&](absl::string_view key, absl::string_view bytes) {
    bool has_pending_change = false;
    if (!visit_pending(&key, &has_pending_change)) return false;
    stopped = !has_pending_change && !visit(key, bytes);
    return !stopped;
  });
  if (status.ok() && !stopped) visit_pending(nullptr, nullptr);
  return status;
}

void PendingRecords::Undo() {
  for (auto it = undo_log_.rbegin(); it != undo_log_.rend(); ++it) {
    if (it->old_value) {
      records_[it->key] = std::move(*it->old_value);
    } else {
      records_.erase(it->key);
    }
  }
  undo_log_.clear();
}

}  // namespace synod::kv
