#include "services/kv/mvcc/pending_records.h"

#include <utility>

namespace synod::kv {

const PendingRecords::Bytes* PendingRecords::Find(absl::string_view key) const {
  const auto found = records_.find(key);
  return found == records_.end() ? nullptr : &found->second;
}

void PendingRecords::Set(absl::string_view key, Bytes bytes) {
  const auto [pending, added] = records_.try_emplace(key);
  Overwritten& overwritten = overwritten_.emplace_back(Overwritten{std::string(key), {}});
  if (!added) overwritten.before = std::move(pending->second);
  pending->second = std::move(bytes);
}

absl::Status PendingRecords::Walk(
    absl::string_view lower, absl::string_view upper,
    absl::FunctionRef<absl::Status(Versions::BytesVisitor)> walk_stored,
    Versions::BytesVisitor visit) const {
  auto pending = records_.lower_bound(lower);
  const auto end = upper.empty() ? records_.end() : records_.lower_bound(upper);
  bool stopped = false;
  // Visits the pending records up to and including `key`. Returns false if the walk was stopped.
  // Sets `*replaces` if `key` itself is pending.
  const auto visit_pending = [&](const absl::string_view* key, bool* replaces) {
    while (pending != end && (key == nullptr || pending->first <= *key)) {
      if (key != nullptr && pending->first == *key) *replaces = true;
      if (pending->second && !visit(pending->first, *pending->second)) stopped = true;
      ++pending;
      if (stopped) return false;
    }
    return true;
  };
  absl::Status status = walk_stored([&](absl::string_view key, absl::string_view bytes) {
    bool replaced = false;
    if (!visit_pending(&key, &replaced)) return false;
    stopped = !replaced && !visit(key, bytes);
    return !stopped;
  });
  if (status.ok() && !stopped) visit_pending(nullptr, nullptr);
  return status;
}

void PendingRecords::Undo() {
  for (auto it = overwritten_.rbegin(); it != overwritten_.rend(); ++it) {
    if (it->before) {
      records_[it->key] = std::move(*it->before);
    } else {
      records_.erase(it->key);
    }
  }
  overwritten_.clear();
}

}  // namespace synod::kv
