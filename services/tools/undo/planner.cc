#include "services/tools/undo/planner.h"

#include <algorithm>
#include <atomic>

#include "common/base/status_macros.h"
#include "common/thread/work_pool.h"

namespace synod::undo {
namespace {

constexpr size_t kMaxPendingBytes = 4 << 20;
constexpr size_t kMaxCachedLeases = 100'000;

}  // namespace

absl::Status Planner::AddTarget(const mvccpb::KeyValue& target) {
  return MergeThrough(&target);
}

absl::Status Planner::Finish() {
  RETURN_IF_ERROR(MergeThrough(nullptr));
  return Flush();
}

absl::Status Planner::MergeThrough(const mvccpb::KeyValue* target) {
  while (true) {
    if (!current_) {
      ASSIGN_OR_RETURN(current_, next_current_());
    }
    const mvccpb::KeyValue* const current = *current_;
    if (current == nullptr || (target != nullptr && current->key() > target->key())) break;
    current_.reset();
    if (target != nullptr && current->key() == target->key()) return Compare(target, current);
    RETURN_IF_ERROR(Compare(nullptr, current));
  }
  return target == nullptr ? absl::OkStatus() : Compare(target, nullptr);
}

absl::Status Planner::Compare(const mvccpb::KeyValue* target, const mvccpb::KeyValue* current) {
  const bool is_same_value =
      target != nullptr && current != nullptr && target->value() == current->value();
  if (is_same_value && target->lease() == current->lease()) return absl::OkStatus();

  Change change = {.key = (target != nullptr ? target : current)->key()};
  if (current != nullptr) {
    oldest_difference_ = std::min(oldest_difference_, current->mod_revision());
    if (scope_ == Scope::kDeletedKeys) return absl::OkStatus();
    change.kind = target != nullptr ? Change::Kind::kRevert : Change::Kind::kDelete;
    change.expected_revision = current->mod_revision();
    change.current_has_lease = current->lease() != 0;
  }
  if (target != nullptr) {
    change.value = target->value();
    change.lease = target->lease();
  }
  pending_bytes_ += sizeof(PendingChange) + change.bytes();
  pending_.push_back({std::move(change), is_same_value});
  return pending_bytes_ < kMaxPendingBytes ? absl::OkStatus() : Flush();
}

absl::Status Planner::Flush() {
  if (lease_ended_.size() > kMaxCachedLeases) lease_ended_.clear();
  // All entries are inserted before the lookups start, because an insertion would invalidate the
  // references through which the threads store their results.
  std::vector<int64_t> unknown_leases;
  for (const PendingChange& pending : pending_) {
    const int64_t lease = pending.change.lease;
    if (lease_ended_.try_emplace(lease, false).second && lease != 0)
      unknown_leases.push_back(lease);
  }
  absl::Status first_error;
  if (!unknown_leases.empty()) {
    std::atomic<bool> has_failed = false;
    WorkPool pool("undo", std::min(kConcurrentCalls, static_cast<int>(unknown_leases.size())),
                  unknown_leases.size());
    for (const int64_t lease : unknown_leases) {
      pool.Post([&, lease, &ended = lease_ended_[lease]] {
        if (has_failed) return;
        const absl::StatusOr<bool> result = store_.HasLeaseEnded(lease);
        ended = result.value_or(false);
        if (!result.ok() && !has_failed.exchange(true)) first_error = result.status();
      });
    }
  }
  RETURN_IF_ERROR(first_error);
  for (auto& [change, only_lease_differs] : pending_) {
    change.lease_ended = lease_ended_[change.lease];
    // Such a key was restored without its lease, or its owner has registered it again.
    if (only_lease_differs && change.lease_ended) continue;
    RETURN_IF_ERROR(plan_.Add(change));
  }
  pending_.clear();
  pending_bytes_ = 0;
  return absl::OkStatus();
}

}  // namespace synod::undo
