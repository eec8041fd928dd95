#include "services/replication/group/requests/read_batcher.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/check.h"

namespace synod::group {
namespace {

// Below this round-trip time, additional rounds would save too little to justify their CPU time.
constexpr absl::Duration kMinOverlapRoundTrip = absl::Milliseconds(3);
constexpr absl::Duration kMinRoundInterval = absl::Milliseconds(1);
constexpr int kRoundsPerRoundTrip = 16;
constexpr size_t kMaxRoundsInFlight = 2 * kRoundsPerRoundTrip;
constexpr int kRoundTripSmoothing = 8;  // A slower round has a weight of 1/8 in the estimate.

}  // namespace

ReadBatcher::AddResult ReadBatcher::Add(MonotonicTime deadline, ReadCallback& done, uint64_t* round,
                                        Dispatch dispatch) {
  absl::MutexLock lock(&mutex_);
  if (size_ >= max_reads_) return AddResult::kFull;
  ++size_;
  if (round != nullptr) *round = round_ + 1;
  waiting_reads_.push_back({deadline, std::move(done), dispatch});
  earliest_deadline_ = std::min(earliest_deadline_, deadline);
  const bool may_start = rounds_.empty() || round_trip_ >= kMinOverlapRoundTrip;
  return waiting_reads_.size() == 1 && may_start ? AddResult::kNeedsNewRound : AddResult::kJoined;
}

std::optional<uint64_t> ReadBatcher::StartRound(MonotonicTime now) {
  absl::MutexLock lock(&mutex_);
  if (waiting_reads_.empty() || (!rounds_.empty() && now < NextOverlapTimeLocked())) {
    return std::nullopt;
  }
  rounds_.push_back({++round_, now, std::exchange(waiting_reads_, {})});
  return round_;
}

MonotonicTime ReadBatcher::NextOverlapTime() const {
  absl::MutexLock lock(&mutex_);
  return NextOverlapTimeLocked();
}

MonotonicTime ReadBatcher::NextOverlapTimeLocked() const {
  if (round_trip_ < kMinOverlapRoundTrip || waiting_reads_.empty() || rounds_.empty() ||
      rounds_.size() >= kMaxRoundsInFlight) {
    return MonotonicTime::InfiniteFuture();
  }
  return rounds_.back().start_time + std::max(kMinRoundInterval, round_trip_ / kRoundsPerRoundTrip);
}

void ReadBatcher::RequeueRound(uint64_t round) {
  absl::MutexLock lock(&mutex_);
  if (rounds_.empty() || round != rounds_.back().id) return;
  // Keep the requeued reads ahead of the reads that arrived later.
  std::ranges::move(waiting_reads_, std::back_inserter(rounds_.back().reads));
  waiting_reads_ = std::move(rounds_.back().reads);
  rounds_.pop_back();
  round_trip_ = absl::ZeroDuration();  // Otherwise the next attempt would be due immediately.
}

void ReadBatcher::OnConfirmed(uint64_t round, Slot slot, MonotonicTime now) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    for (; !rounds_.empty() && rounds_.front().id <= round; rounds_.pop_front()) {
      const absl::Duration elapsed = now - rounds_.front().start_time;
      round_trip_ = std::min(elapsed, round_trip_ + (elapsed - round_trip_) / kRoundTripSmoothing);
      if (slot <= applied_slot_) {
        Complete(rounds_.front().reads, Failure::kNone, completions);
      } else {
        std::ranges::move(rounds_.front().reads, std::back_inserter(awaiting_apply_[slot]));
      }
    }
  }
  Run(std::move(completions));
}

void ReadBatcher::OnApplied(Slot slot) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    applied_slot_ = std::max(applied_slot_, slot);
    while (!awaiting_apply_.empty() && awaiting_apply_.begin()->first <= applied_slot_) {
      Complete(awaiting_apply_.begin()->second, Failure::kNone, completions);
      awaiting_apply_.erase(awaiting_apply_.begin());
    }
  }
  Run(std::move(completions));
}

void ReadBatcher::FailUnconfirmed(Failure failure) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    CompleteUnconfirmed(failure, completions);
  }
  Run(std::move(completions));
}

void ReadBatcher::FailAll(Failure failure) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    CompleteUnconfirmed(failure, completions);
    for (auto& [slot, batch] : awaiting_apply_) Complete(batch, failure, completions);
    awaiting_apply_.clear();
    SYNOD_CHECK(size_ == 0) << size_ << " reads would never complete";
  }
  Run(std::move(completions));
}

void ReadBatcher::Expire(MonotonicTime now) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    if (now < earliest_deadline_) return;
    earliest_deadline_ = MonotonicTime::InfiniteFuture();
    ExpireBatch(waiting_reads_, now, Failure::kTimeout, completions);
    for (Round& round : rounds_) ExpireBatch(round.reads, now, Failure::kTimeout, completions);
    for (auto& [slot, batch] : awaiting_apply_) {
      ExpireBatch(batch, now, Failure::kTimeoutNotApplied, completions);
    }
  }
  Run(std::move(completions));
}

size_t ReadBatcher::size() const {
  absl::MutexLock lock(&mutex_);
  return size_;
}

void ReadBatcher::Run(Completions completions) {
  completions_->Post(std::move(completions.pooled));
  for (CompletionPool::Completion& completion : completions.inlined) completion();
}

void ReadBatcher::CompleteUnconfirmed(Failure failure, Completions& completions) {
  for (Round& round : rounds_) Complete(round.reads, failure, completions);
  Complete(waiting_reads_, failure, completions);
  rounds_.clear();
}

void ReadBatcher::Complete(Batch& batch, Failure failure, Completions& completions) {
  for (Read& read : batch) {
    auto& list = read.dispatch == Dispatch::kInline ? completions.inlined : completions.pooled;
    list.push_back([done = std::move(read.done), failure] { done(failure); });
  }
  size_ -= batch.size();
  batch.clear();
}

void ReadBatcher::ExpireBatch(Batch& batch, MonotonicTime now, Failure failure,
                              Completions& completions) {
  const auto first_unexpired = std::partition(
      batch.begin(), batch.end(), [now](const Read& read) { return read.deadline <= now; });
  Batch expired(std::make_move_iterator(batch.begin()), std::make_move_iterator(first_unexpired));
  batch.erase(batch.begin(), first_unexpired);
  Complete(expired, failure, completions);
  for (const Read& read : batch) earliest_deadline_ = std::min(earliest_deadline_, read.deadline);
}

}  // namespace synod::group
