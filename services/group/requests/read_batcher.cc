#include "services/group/requests/read_batcher.h"

#include <algorithm>
#include <iterator>

namespace synod::group {

ReadBatcher::AddResult ReadBatcher::Add(MonotonicTime deadline, ReadCallback& done, uint64_t* round,
                                        Dispatch dispatch) {
  absl::MutexLock lock(&mutex_);
  if (size_ >= max_reads_) return AddResult::kFull;
  ++size_;
  if (round != nullptr) *round = round_ + 1;
  waiting_reads_.push_back({deadline, std::move(done), dispatch});
  earliest_deadline_ = std::min(earliest_deadline_, deadline);
  return waiting_reads_.size() == 1 && !round_in_flight_ ? AddResult::kNeedsNewRound
                                                         : AddResult::kJoined;
}

std::optional<uint64_t> ReadBatcher::StartRound() {
  absl::MutexLock lock(&mutex_);
  if (round_in_flight_ || waiting_reads_.empty()) return std::nullopt;
  round_in_flight_ = true;
  round_reads_.swap(waiting_reads_);
  return ++round_;  // All reads in a round share one read index (see read_batcher.h).
}

void ReadBatcher::RequeueRound(uint64_t round) {
  absl::MutexLock lock(&mutex_);
  if (!round_in_flight_ || round != round_) return;
  round_in_flight_ = false;
  // Keep the requeued reads ahead of the reads that arrived later.
  std::move(waiting_reads_.begin(), waiting_reads_.end(), std::back_inserter(round_reads_));
  waiting_reads_.clear();
  waiting_reads_.swap(round_reads_);
}

void ReadBatcher::OnConfirmed(uint64_t round, Slot slot) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    if (!round_in_flight_ || round != round_) return;
    round_in_flight_ = false;
    if (slot <= applied_slot_) {
      Complete(round_reads_, Failure::kNone, completions);
    } else {
      Batch& batch = awaiting_apply_[slot];
      std::move(round_reads_.begin(), round_reads_.end(), std::back_inserter(batch));
      round_reads_.clear();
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
    ExpireBatch(round_reads_, now, Failure::kTimeout, completions);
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
  Complete(round_reads_, failure, completions);
  Complete(waiting_reads_, failure, completions);
  round_in_flight_ = false;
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
