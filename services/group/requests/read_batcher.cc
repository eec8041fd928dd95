#include "services/group/requests/read_batcher.h"

#include <algorithm>
#include <iterator>

namespace synod::group {

ReadBatcher::Added ReadBatcher::Add(absl::Duration deadline, ReadableDone& done) {
  absl::MutexLock lock(&mutex_);
  if (size_ >= max_reads_) return Added::kFull;
  ++size_;
  waiting_.push_back({deadline, std::move(done)});
  earliest_deadline_ = std::min(earliest_deadline_, deadline);
  return waiting_.size() == 1 && !round_in_flight_ ? Added::kFirst : Added::kJoined;
}

std::optional<uint64_t> ReadBatcher::StartRound() {
  absl::MutexLock lock(&mutex_);
  if (round_in_flight_ || waiting_.empty()) return std::nullopt;
  round_in_flight_ = true;
  in_round_.swap(waiting_);
  return ++round_;
}

void ReadBatcher::Abandon(uint64_t round) {
  absl::MutexLock lock(&mutex_);
  if (!round_in_flight_ || round != round_) return;
  round_in_flight_ = false;
  // Keep the abandoned reads ahead of the reads that arrived later.
  std::move(waiting_.begin(), waiting_.end(), std::back_inserter(in_round_));
  waiting_.clear();
  waiting_.swap(in_round_);
}

void ReadBatcher::Confirmed(uint64_t round, Slot slot) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    if (!round_in_flight_ || round != round_) return;
    round_in_flight_ = false;
    if (slot <= applied_) {
      Complete(in_round_, Failure::kNone, completions);
    } else {
      Batch& batch = awaiting_apply_[slot];
      std::move(in_round_.begin(), in_round_.end(), std::back_inserter(batch));
      in_round_.clear();
    }
  }
  completions_->Post(std::move(completions));
}

void ReadBatcher::Applied(Slot slot) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    applied_ = std::max(applied_, slot);
    while (!awaiting_apply_.empty() && awaiting_apply_.begin()->first <= applied_) {
      Complete(awaiting_apply_.begin()->second, Failure::kNone, completions);
      awaiting_apply_.erase(awaiting_apply_.begin());
    }
  }
  completions_->Post(std::move(completions));
}

void ReadBatcher::FailUnconfirmed(Failure failure) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    CompleteUnconfirmed(failure, completions);
  }
  completions_->Post(std::move(completions));
}

void ReadBatcher::FailAll(Failure failure) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    CompleteUnconfirmed(failure, completions);
    for (auto& [slot, batch] : awaiting_apply_) Complete(batch, failure, completions);
    awaiting_apply_.clear();
  }
  completions_->Post(std::move(completions));
}

void ReadBatcher::Expire(absl::Duration now) {
  Completions completions;
  {
    absl::MutexLock lock(&mutex_);
    if (now < earliest_deadline_) return;
    earliest_deadline_ = absl::InfiniteDuration();
    ExpireIn(waiting_, now, Failure::kTimeout, completions);
    ExpireIn(in_round_, now, Failure::kTimeout, completions);
    for (auto& [slot, batch] : awaiting_apply_) {
      ExpireIn(batch, now, Failure::kTimeoutNotApplied, completions);
    }
  }
  completions_->Post(std::move(completions));
}

size_t ReadBatcher::size() const {
  absl::MutexLock lock(&mutex_);
  return size_;
}

void ReadBatcher::CompleteUnconfirmed(Failure failure, Completions& completions) {
  Complete(in_round_, failure, completions);
  Complete(waiting_, failure, completions);
  round_in_flight_ = false;
}

void ReadBatcher::Complete(Batch& batch, Failure failure, Completions& completions) {
  for (Read& read : batch) {
    completions.push_back([done = std::move(read.done), failure] { done(failure); });
  }
  size_ -= batch.size();
  batch.clear();
}

void ReadBatcher::ExpireIn(Batch& batch, absl::Duration now, Failure failure,
                           Completions& completions) {
  const auto first_unexpired = std::partition(
      batch.begin(), batch.end(), [now](const Read& read) { return read.deadline <= now; });
  Batch expired(std::make_move_iterator(batch.begin()), std::make_move_iterator(first_unexpired));
  batch.erase(batch.begin(), first_unexpired);
  Complete(expired, failure, completions);
  for (const Read& read : batch) earliest_deadline_ = std::min(earliest_deadline_, read.deadline);
}

}  // namespace synod::group
