#include "services/replication/group/requests/pending_table.h"

#include <algorithm>
#include <limits>
#include <utility>

#include "common/base/check.h"

namespace synod::group {
namespace {

CompletionPool::Completion MakeFailedCompletion(ProposeCallback done, Failure failure,
                                                uint64_t sequence) {
  return [done = std::move(done), failure, sequence] { done({failure, {}, sequence}); };
}

}  // namespace

std::optional<paxos::CommandId> PendingTable::Add(MonotonicTime deadline, ProposeCallback& done,
                                                  absl::FunctionRef<bool(paxos::CommandId)> post,
                                                  ProposeOptions options) {
  absl::MutexLock lock(&mutex_);
  const paxos::CommandId id{self_, next_sequence_};
  if (pending_.size() >= max_pending_ || !post(id)) {
    ++failed_total_;
    return std::nullopt;
  }
  ++next_sequence_;
  pending_.emplace_hint(pending_.end(), id.sequence,
                        PendingProposal{deadline, std::move(done), std::move(options)});
  earliest_deadline_ = std::min(earliest_deadline_, deadline);
  return id;
}

std::vector<bool> PendingTable::ArePending(absl::Span<const paxos::CommandId> commands) const {
  std::vector<bool> is_pending(commands.size());
  absl::MutexLock lock(&mutex_);
  for (size_t i = 0; i < commands.size(); ++i) {
    is_pending[i] = commands[i].origin == self_ && (pending_.contains(commands[i].sequence) ||
                                                    overdue_.contains(commands[i].sequence));
  }
  return is_pending;
}

bool PendingTable::ReserveMemory(size_t bytes) {
  if (reserved_bytes_.fetch_add(bytes) + bytes <= kMaxUndeliveredResultBytes) return true;
  reserved_bytes_.fetch_sub(bytes);
  return false;
}

CompletionPool::Completion PendingTable::MakeCompletion(ProposeCallback&& done,
                                                        AppliedCommand&& applied) {
  return [this, done = std::move(done), applied = std::move(applied)]() mutable {
    done({Failure::kNone, std::move(applied.result), applied.sequence});
    reserved_bytes_.fetch_sub(applied.reserved_bytes);
  };
}

void PendingTable::Resolve(std::vector<AppliedCommand> applied) {
  std::map<CompletionExecutor*, std::vector<CompletionPool::Completion>> completions;
  {
    absl::MutexLock lock(&mutex_);
    for (AppliedCommand& entry : applied) {
      if (auto pending = pending_.extract(entry.sequence)) {
        CompletionExecutor* executor = pending.mapped().options.executor;
        if (executor == nullptr || entry.reserved_bytes > kMaxSmallResultBytes)
          executor = completions_;
        completions[executor].push_back(
            MakeCompletion(std::move(pending.mapped().done), std::move(entry)));
      } else if (auto overdue = overdue_.extract(entry.sequence)) {
        LateResultHandler& handler = *overdue.mapped().options.late_handler;
        overdue_bytes_ -= handler.bytes;
        SYNOD_CHECK(!overdue_.empty() || overdue_bytes_ == 0) << overdue_bytes_;
        completions[completions_].push_back(
            MakeCompletion(std::move(handler.done), std::move(entry)));
      } else {
        reserved_bytes_.fetch_sub(entry.reserved_bytes);
      }
    }
  }
  for (auto& [executor, batch] : completions) executor->Post(std::move(batch));
}

template <class Predicate>
std::vector<CompletionPool::Completion> PendingTable::FailIf(Predicate predicate, Failure failure) {
  std::vector<CompletionPool::Completion> completions;
  earliest_deadline_ = MonotonicTime::InfiniteFuture();
  for (auto it = pending_.begin(); it != pending_.end();) {
    const auto current = it++;
    if (predicate(current->first, current->second)) {
      completions.push_back(
          MakeFailedCompletion(std::move(current->second.done), failure, current->first));
      auto failed = pending_.extract(current);
      const LateResultHandler* const handler = failed.mapped().options.late_handler.get();
      if (handler != nullptr && overdue_bytes_ + handler->bytes <= kMaxLateHandlerBytes) {
        overdue_bytes_ += handler->bytes;
        overdue_.insert(std::move(failed));
      }
      ++failed_total_;
    } else {
      earliest_deadline_ = std::min(earliest_deadline_, current->second.deadline);
    }
  }
  return completions;
}

void PendingTable::Fail(absl::Span<const uint64_t> sequences, Failure failure) {
  std::vector<CompletionPool::Completion> completions;
  {
    absl::MutexLock lock(&mutex_);
    for (const uint64_t sequence : sequences) {
      const auto it = pending_.find(sequence);
      if (it == pending_.end()) continue;
      completions.push_back(
          MakeFailedCompletion(std::move(it->second.done), failure, /*sequence=*/0));
      pending_.erase(it);
      ++failed_total_;
    }
  }
  completions_->Post(std::move(completions));
}

void PendingTable::FailThrough(uint64_t sequence, Failure failure) {
  std::vector<CompletionPool::Completion> completions;
  {
    absl::MutexLock lock(&mutex_);
    completions = FailIf(
        [sequence](uint64_t candidate, const PendingProposal&) { return candidate <= sequence; },
        failure);
  }
  completions_->Post(std::move(completions));
}

void PendingTable::FailAll(Failure failure) {
  FailThrough(std::numeric_limits<uint64_t>::max(), failure);
}

void PendingTable::Expire(MonotonicTime now) {
  std::vector<CompletionPool::Completion> completions;
  {
    absl::MutexLock lock(&mutex_);
    while (!overdue_.empty() && overdue_.begin()->second.deadline + kMaxLateResultWait <= now) {
      overdue_bytes_ -= overdue_.begin()->second.options.late_handler->bytes;
      overdue_.erase(overdue_.begin());
    }
    if (now < earliest_deadline_) return;
    completions =
        FailIf([now](uint64_t, const PendingProposal& pending) { return pending.deadline <= now; },
               Failure::kTimeout);
  }
  completions_->Post(std::move(completions));
}

size_t PendingTable::size() const {
  absl::MutexLock lock(&mutex_);
  return pending_.size();
}

uint64_t PendingTable::failed_total() const {
  absl::MutexLock lock(&mutex_);
  return failed_total_;
}

}  // namespace synod::group
