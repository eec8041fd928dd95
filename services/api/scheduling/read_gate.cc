#include "services/api/scheduling/read_gate.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "services/replication/interface/sharding.h"

namespace synod::api {
namespace {

bool IsVerified(cluster::Backend& backend) {
  return backend.sharding() == nullptr || backend.sharding()->is_verified();
}

}  // namespace

void ReadGate::Await(const ClientId& client, MonotonicTime deadline, Callback done) {
  if (uncharged_read_count_ < kMaxUnchargedReads) {  // Exempt from the per-client limit.
    ++uncharged_read_count_;
    next_batch_.push_back({deadline, std::move(done), nullptr});
  } else if (charged_reads_.Acquire(client)) {
    next_batch_.push_back({deadline, std::move(done), std::make_unique<ClientId>(client)});
  } else {
    return done(group::Failure::kOverloaded);
  }
  loop_->ScheduleFlush(this);
}

void ReadGate::OnFlush() {
  if (!next_batch_.empty()) SendBatch(std::make_shared<Batch>(std::exchange(next_batch_, {})));
}

void ReadGate::SendBatch(std::shared_ptr<Batch> batch) {
  const auto earliest_read = std::min_element(
      batch->reads.begin(), batch->reads.end(),
      [](const Read& left, const Read& right) { return left.deadline < right.deadline; });
  batch->round =
      backend_->AwaitReadable(earliest_read->deadline, [this, batch](group::Failure failure) {
        loop_->Post([this, batch, failure] { OnBatchDone(batch, failure); });
      });
}

void ReadGate::OnBatchDone(std::shared_ptr<Batch> batch, group::Failure failure) {
  const auto timed_out = [failure] {
    return failure == group::Failure::kTimeout || failure == group::Failure::kTimeoutNotApplied;
  };
  if (timed_out()) {
    // The earliest deadline has expired. Retry the reads that still have time left.
    const MonotonicTime now = backend_->Now();
    const auto first_unexpired =
        std::partition(batch->reads.begin(), batch->reads.end(),
                       [now](const Read& read) { return read.deadline <= now; });
    if (first_unexpired != batch->reads.end() && first_unexpired != batch->reads.begin()) {
      SendBatch(std::make_shared<Batch>(std::vector<Read>(
          std::make_move_iterator(first_unexpired), std::make_move_iterator(batch->reads.end()))));
      batch->reads.erase(first_unexpired, batch->reads.end());
    }
  }
  completing_round_ = batch->round;
  for (Read& read : batch->reads) {
    if (read.charged_client != nullptr) {
      charged_reads_.Release(*read.charged_client);
    } else {
      --uncharged_read_count_;
    }
    read.done(failure);
  }
  completing_round_ = 0;
}

bool StartupGate::TryOpen(cluster::Backend& backend) {
  if (IsVerified(backend)) Open();
  return is_open();
}

void StartupGate::Probe(cluster::Backend& backend, absl::Duration timeout) {
  if (is_open() || state_->probing.exchange(true)) return;
  backend.AwaitReadable(backend.Now() + timeout,
                        [&backend, state = state_](group::Failure failure) {
                          if (failure == group::Failure::kNone && IsVerified(backend))
                            state->open.store(true, std::memory_order_release);
                          state->probing.store(false);
                        });
}

absl::Status StillStartingError() {
  return absl::UnavailableError(
      "synod: this member has not caught up with a quorum since it started; retry or use another "
      "endpoint");
}

}  // namespace synod::api
