#include "services/replication/group/pipeline/log_retention.h"

#include <algorithm>

namespace synod::group {

void LogRetention::SetSpace(uint64_t database_bytes, uint64_t room_bytes) {
  const absl::MutexLock lock(&mutex_);
  // Keep the largest size while a member holds the log, because a snapshot in transfer does not
  // shrink with the database.
  database_bytes_ = holds_.empty() ? database_bytes : std::max(database_bytes_, database_bytes);
  room_bytes_ = room_bytes;
}

void LogRetention::Hold(NodeId member, Slot first_needed, MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  if (!first_needed) {
    holds_.erase(member);
    return;
  }
  Entry& hold = holds_[member];
  hold.first_needed = first_needed;
  hold.expiry = now + kHoldTimeout;
  if (first_needed > truncated_through_) hold.lacks_space = false;
}

Slot LogRetention::AdvanceToward(Slot slot, uint64_t log_bytes, MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  std::erase_if(holds_, [now](const auto& entry) { return entry.second.expiry < now; });
  for (auto& [member, hold] : holds_) {
    if (hold.first_needed > slot) continue;
    hold.lacks_space = log_bytes > room_bytes_ || hold.lacks_space;
    // A hold is overridden if the log exceeds either of the limits in the header.
    if (log_bytes <= room_bytes_ && log_bytes / 2 <= max_log_bytes_ + database_bytes_) {
      slot = Slot(hold.first_needed.value() - 1);
    }
  }
  truncated_through_ = std::max(truncated_through_, slot);
  return truncated_through_;
}

Slot LogRetention::truncated_through() const {
  const absl::MutexLock lock(&mutex_);
  return truncated_through_;
}

std::vector<NodeId> LogRetention::MembersLackingSpace(MonotonicTime now) const {
  const absl::MutexLock lock(&mutex_);
  std::vector<NodeId> members;
  for (const auto& [member, hold] : holds_) {
    if (hold.lacks_space && now <= hold.expiry) members.push_back(member);
  }
  return members;
}

}  // namespace synod::group
