#include "balancer/cluster/stages/session_pool.h"

#include <algorithm>
#include <limits>
#include <utility>

#include "absl/algorithm/container.h"

namespace synod::balancer {
namespace {

// Marks a free slot. It is higher than any sequence number, so it never affects their minimum.
constexpr int64_t kFreeSlot = std::numeric_limits<int64_t>::max();

// Bounds the amortized cost of finding the lowest sequence number in a busy session.
constexpr size_t kSlotsScannedPerWrite = 16;

}  // namespace

struct SessionPool::Session {
  int64_t id = 0;
  int64_t secret = 0;
  int64_t sequences_issued = 0;
  bool expired = false;
  // The sequence number in each slot. Never ends in kFreeSlot.
  std::vector<int64_t> sequences = {};
  size_t min_free_index = 0;  // No slot below this index is free.
  // A lower bound on `sequences`. New sequence numbers are higher, so it remains valid.
  int64_t first_incomplete_sequence = 0;
  // The calls to Id() that remain before `first_incomplete_sequence` is recomputed.
  size_t uses_until_update = 0;
};

SessionPool::Slot::Slot(std::shared_ptr<Session> session, size_t index)
    : session_(std::move(session)), index_(index) {
  Supersede();
}

SessionPool::Slot::~Slot() {
  if (session_ == nullptr) return;
  std::vector<int64_t>& sequences = session_->sequences;
  sequences[index_] = kFreeSlot;
  session_->min_free_index = std::min(session_->min_free_index, index_);
  while (!sequences.empty() && sequences.back() == kFreeSlot) sequences.pop_back();
}

etcd::SessionWrite SessionPool::Slot::Id() const {
  if (session_->uses_until_update-- == 0) {
    session_->first_incomplete_sequence = *absl::c_min_element(session_->sequences);
    session_->uses_until_update = session_->sequences.size() / kSlotsScannedPerWrite;
  }
  return {.session = session_->id,
          .secret = session_->secret,
          .sequence = session_->sequences[index_],
          .first_incomplete_sequence = session_->first_incomplete_sequence};
}

void SessionPool::Slot::Supersede() {
  session_->sequences[index_] =
      session_->sequences_issued++ * int64_t{etcd::kSessionSlots} + static_cast<int64_t>(index_);
}

void SessionPool::Slot::MarkExpired() {
  session_->expired = true;
}

// Prefers low slots, because the size of a session's record depends on its highest slot in use.
std::optional<SessionPool::Slot> SessionPool::Acquire() {
  if (absl::c_any_of(sessions_, [](const auto& session) { return session->expired; }))
    sessions_.clear();
  for (const std::shared_ptr<Session>& session : sessions_) {
    std::vector<int64_t>& sequences = session->sequences;
    size_t& index = session->min_free_index;
    while (index < sequences.size() && sequences[index] != kFreeSlot) ++index;
    if (index == etcd::kSessionSlots) continue;
    if (index == sequences.size()) sequences.push_back(kFreeSlot);
    return Slot(session, index);
  }
  return std::nullopt;
}

void SessionPool::AddSession(int64_t id, int64_t secret) {
  sessions_.push_back(std::make_shared<Session>(Session{.id = id, .secret = secret}));
}

}  // namespace synod::balancer
