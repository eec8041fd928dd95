#include "services/api/call/scheduled_read.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"
#include "common/grpc/outcome.h"
#include "services/api/call/shard_waits.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

constexpr size_t kMaxSmallResponseBytes = 4 << 20;  // Larger reads restart as ReadKind::kLarge.
// After a range read has overrun its time on the event loop, the loop runs no others for this many
// times as long. This bounds the wasted work.
constexpr int kOverrunPauseFactor = 50;

}  // namespace

absl::Status ScheduledRead::ParseMetadata() {
  const absl::string_view text = call_.Metadata(etcd::kMinRevisionKey);
  if (text.empty() || absl::SimpleAtoi(text, &min_revision_)) return absl::OkStatus();
  return absl::InvalidArgumentError(
      absl::StrCat("synod: invalid synod-min-revision '", text, "'; must be a decimal integer"));
}

void ScheduledRead::AwaitView(bool linearizable, ReadKind kind, NextStep next_step) {
  kind_ = kind;
  next_step_ = next_step;
  if (!linearizable &&
      (min_revision_ == 0 || call_.backend().View()->revision() >= min_revision_)) {
    return Dispatch();
  }
  awaited_linearizable_read_ = true;
  call_.read_gate().Await(call_.client(), deadline_.value(), [this](group::Failure failure) {
    round_ = call_.read_gate().completing_round();
    if (failure != group::Failure::kNone) return FailWith(failure);
    Dispatch();
  });
}

void ScheduledRead::Dispatch() {
  if (kind_ == ReadKind::kPoint) return RunWithLatestView();
  if (kind_ == ReadKind::kShortRange) return RunShortRange();
  CallEnvironment& env = call_.environment();
  FairPool& pool = kind_ == ReadKind::kFullScan ? env.full_scan_pool : env.range_read_pool;
  if (kind_ == ReadKind::kLarge && !env.large_reads.HasCapacity(call_.client()))
    call_.RecordLimit(Limit::kUnreadResponses);
  const auto run = [this] { RunWithLatestView(); };
  const bool posted = kind_ == ReadKind::kLarge ? env.large_reads.Post(call_.client(), run)
                                                : pool.Post(call_.client(), run);
  if (!posted) FailWith(group::Failure::kOverloaded);
}

void ScheduledRead::RunShortRange() {
  const LoopEnvironment& loop = call_.loop_environment();
  const absl::Duration limit = call_.options().max_short_read_duration;
  const MonotonicTime start = call_.backend().Now();
  if (limit == absl::ZeroDuration() || start < loop.next_range_read_time) {
    kind_ = ReadKind::kRange;
    return Dispatch();
  }
  RunWithLatestView();  // May destroy this object.
  const MonotonicTime end = loop.server.backend->Now();
  loop.next_range_read_time = end + (end - start) * (end - start > limit ? kOverrunPauseFactor : 1);
}

void ScheduledRead::RunWithLatestView() {
  start_time_ = call_.backend().Now();
  if (IsAbandoned()) {
    // If a large read times out in the queue, the node is busy rather than unhealthy, so report
    // overload instead of a timeout.
    if (kind_ == ReadKind::kLarge) return FailWith(group::Failure::kOverloaded);
    return FailOrRestart(kv::Error::kCancelled);
  }
  if (!first_start_time_) first_start_time_ = start_time_;
  const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
  if (view->revision() < min_revision_) {
    if (RestartAfterAlignment()) return;
    const absl::Status revision_error = absl::UnavailableError(
        absl::StrCat("synod: synod-min-revision ", min_revision_,
                     " is ahead of this member's revision ", view->revision()));
    return owner_.Fail(
        rpc::WithOutcome(revision_error, rpc::Reason::kRejected, rpc::Execution::kNotExecuted));
  }
  if (!CheckAccess(*view)) return;
  view_ = &view;
  if (next_step_ == NextStep::kRead) return owner_.Read(*view);
  has_authorized_ = true;
  owner_.OnAuthorized();
}

bool ScheduledRead::CheckAccess(const kv::ReadView& view) {
  if (!view.auth().enabled()) return true;
  const absl::Status rejection =
      call_.authorizer().Authorize(owner_.RequiredAccess(), view, is_cancelled_);
  if (rejection.ok()) return true;
  if (absl::IsCancelled(rejection)) {
    FailOrRestart(kv::Error::kCancelled);
  } else if (awaited_linearizable_read_) {
    owner_.Fail(rejection);
  } else {
    call_.loop().Post([this, denial = rejection] { ReauthorizeAfterLinearizableRead(denial); });
  }
  return false;
}

void ScheduledRead::ReauthorizeAfterLinearizableRead(const absl::Status& denial) {
  awaited_linearizable_read_ = true;
  call_.read_gate().Await(call_.client(), deadline_.value(),
                          [this, denial](group::Failure failure) {
                            if (IsQuorumUnavailable(failure)) return owner_.Fail(denial);
                            if (failure != group::Failure::kNone) return FailWith(failure);
                            Dispatch();
                          });
}

bool ScheduledRead::RestartAfterAlignment() {
  if (!call_.is_sharded() || std::exchange(awaited_alignment_, true)) return false;
  AwaitAlignment(call_, deadline_.value(), [this](group::Failure failure) {
    if (failure != group::Failure::kNone) return FailWith(failure);
    Dispatch();
  });
  return true;
}

void ScheduledRead::FailOrRestart(kv::Error error) {
  if (error == kv::Error::kFutureRevision && RestartAfterAlignment()) return;
  if (error == kv::Error::kUnreadable) return owner_.Fail(UnreadableError(lost_key_));
  const bool is_too_large = error == kv::Error::kResponseTooLarge;
  const bool was_stopped = error == kv::Error::kCancelled;
  if (is_small() && (is_too_large || was_stopped) && !IsAbandoned()) {
    const bool needs_only_thread = kind_ == ReadKind::kShortRange || (is_on_loop() && was_stopped);
    kind_ = needs_only_thread ? ReadKind::kRange : ReadKind::kLarge;
    return Dispatch();
  }
  if (was_stopped && call_.backend().Now() >= time_limit()) call_.RecordLimit(Limit::kReadDuration);
  if (was_stopped && !call_.cancelled()) return FailWith(group::Failure::kTimeout);
  if (is_too_large) call_.RecordLimit(Limit::kResponseSize);
  owner_.Fail(is_too_large ? ResponseTooLargeError(call_.options().memory.one_read())
                           : ToStatus(error));
}

void ScheduledRead::FailWith(group::Failure failure) {
  if (failure == group::Failure::kOverloaded) call_.RecordLimit(Limit::kWorkQueue);
  owner_.Fail(deadline_.FailureToStatus(failure));
}

kv::ReadLimits ScheduledRead::limits() const {
  return {is_cancelled_, is_small() ? kMaxSmallResponseBytes : call_.options().memory.one_read(),
          &lost_key_, /*may_repair=*/!is_on_loop()};
}

MonotonicTime ScheduledRead::time_limit() const {
  if (kind_ == ReadKind::kFullScan) return MonotonicTime::InfiniteFuture();
  return start_time_ + call_.options().max_read_duration;
}

bool ScheduledRead::IsAbandoned() const {
  const MonotonicTime read_deadline = std::min(deadline_.client_deadline(), time_limit());
  return call_.cancelled() || call_.backend().Now() >= read_deadline;
}

bool ScheduledRead::CancellationCheck::operator()() const {
  if (read.IsAbandoned()) return true;
  const ClientServerOptions& options = read.call_.options();
  const absl::Duration max_duration = read.kind_ == ReadKind::kShortRange
                                          ? options.max_short_read_duration
                                          : options.max_small_read_duration;
  return read.is_small() && read.call_.backend().Now() - read.start_time_ > max_duration;
}

}  // namespace synod::api
