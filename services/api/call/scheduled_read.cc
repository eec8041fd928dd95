#include "services/api/call/scheduled_read.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/etcd/metadata.h"
#include "common/grpc/outcome.h"
#include "services/api/call/call.h"
#include "services/api/call/shard_waits.h"
#include "services/api/call/sharded_calls.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/command/validate.h"

namespace synod::api {
namespace {

constexpr size_t kMaxSmallResponseBytes = 4 << 20;  // Larger reads restart as ReadKind::kLarge.
// After a range read has overrun its time on the event loop, the loop runs no others for this many
// times as long. This bounds the wasted work.
constexpr int kOverrunPauseFactor = 50;
constexpr absl::Duration kMaxSerializableWait = absl::Seconds(2);  // See RestartAtRevision().

}  // namespace

absl::Status ScheduledRead::ParseMetadata() {
  const absl::string_view text = call_.Metadata(etcd::kMinRevisionKey);
  if (text.empty() || absl::SimpleAtoi(text, &min_revision_)) return absl::OkStatus();
  return absl::InvalidArgumentError(
      absl::StrCat("synod: invalid synod-min-revision '", text, "'; must be a decimal integer"));
}

void ScheduledRead::Start(ReadOptions options, ReadFunction read) {
  subject_ = std::move(options.access);
  read_ = std::move(read);
  on_error_ = std::move(options.on_error);
  Run(options.linearizable, options.kind);
}

// Even a serializable read must catch up if a balancer has routed it by a newer shard map.
void ScheduledRead::StartOnKeys(const kv::RangeRequest* range, ReadKind kind, ReadFunction read) {
  subject_ = range;
  read_ = std::move(read);
  on_error_ = nullptr;
  Run(!range->serializable || call_.IsRoutedByNewerMap(), kind);
}

void ScheduledRead::StartOnKeys(const kv::TxnRequest* txn, ReadKind kind, ReadFunction read) {
  subject_ = txn;
  read_ = std::move(read);
  on_error_ = nullptr;
  Run(!kv::IsSerializable(*txn) || call_.IsRoutedByNewerMap(), kind);
}

void ScheduledRead::Run(bool linearizable, ReadKind kind) {
  SYNOD_CHECK(read_ != nullptr && kind != ReadKind::kNone) << MethodName(call_.method());
  is_linearizable_ = linearizable;
  kind_ = kind;
  has_memory_ = false;
  RunFrom(Stage::kAwaitRecentState);
}

// A get passes all stages on the event loop, and waits only in the first one.
void ScheduledRead::RunFrom(Stage first) {
  if (first <= Stage::kAwaitRecentState && !AwaitRecentState()) return;
  if (first <= Stage::kChooseThread && !ChooseThread()) return;
  if (!StartTimeLimit()) return;

  // The remaining stages share one view, so that the checks apply to the data that is read.
  const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
  if (!CheckClientRevisions(*view)) return;
  if (!CheckAccess(*view)) return;
  // Only etcd knows the current keys of a standby.
  if (view->alarms().is_standby() && is_linearizable_ &&
      !std::holds_alternative<kv::RequiredAccess>(subject_))
    return Fail(ToStatus(kv::Error::kStandby));
  if (!PlaceKeys(*view)) return;

  // Run a copy, because the function may replace `read_` with the next step or destroy the call.
  view_ = &view;
  const ReadFunction read = read_;
  read(*view);
}

void ScheduledRead::ResumeAfterWait(group::Failure failure) {
  if (failure != group::Failure::kNone) return FailWith(failure);
  RunFrom(Stage::kChooseThread);
}

bool ScheduledRead::AwaitRecentState() {
  if (!is_linearizable_ &&
      (min_revision_ == 0 || call_.backend().View()->revision() >= min_revision_)) {
    return true;
  }
  awaited_linearizable_read_ = true;
  call_.read_gate().Await(call_.client(), call_.deadline().value(), [this](group::Failure failure) {
    round_ = call_.read_gate().completing_round();
    ResumeAfterWait(failure);
  });
  return false;
}

bool ScheduledRead::ChooseThread() {
  if (kind_ == ReadKind::kPoint) return true;
  if (kind_ == ReadKind::kShortRange) {
    RunShortRange();
  } else {
    PostToPool();
  }
  return false;
}

void ScheduledRead::PostToPool() {
  CallEnvironment& env = call_.environment();
  FairPool& pool = kind_ == ReadKind::kFullScan ? env.full_scan_pool : env.range_read_pool;
  if (kind_ == ReadKind::kLarge && !has_memory_ && !env.large_reads.HasCapacity(call_.client()))
    call_.RecordLimit(Limit::kUnreadResponses);
  const auto run = [this] { RunFrom(Stage::kExecute); };
  const bool posted = kind_ == ReadKind::kLarge
                          ? env.large_reads.Post(call_.client(), run, has_memory_)
                          : pool.Post(call_.client(), run);
  if (!posted) FailWith(group::Failure::kOverloaded);
}

// Runs the read on the event loop, or on a pool if the loop is pausing after an earlier range. The
// pause leaves at least half of the loop's time to other work.
void ScheduledRead::RunShortRange() {
  const LoopEnvironment& loop = call_.loop_environment();
  const absl::Duration limit = call_.options().max_short_read_duration;
  const MonotonicTime start = call_.backend().Now();
  if (limit == absl::ZeroDuration() || start < loop.next_range_read_time) {
    kind_ = ReadKind::kRange;
    return PostToPool();
  }
  RunFrom(Stage::kExecute);  // May destroy this object.
  const MonotonicTime end = loop.server.backend->Now();
  loop.next_range_read_time = end + (end - start) * (end - start > limit ? kOverrunPauseFactor : 1);
}

bool ScheduledRead::StartTimeLimit() {
  start_time_ = call_.backend().Now();
  if (!IsAbandonedAt(start_time_)) {
    if (!first_start_time_) first_start_time_ = start_time_;
    return true;
  }
  // If a large read times out in the queue, the node is busy rather than unhealthy, so report
  // overload instead of a timeout.
  if (kind_ == ReadKind::kLarge) {
    FailWith(group::Failure::kOverloaded);
  } else {
    FailOrRestart(kv::Error::kCancelled);
  }
  return false;
}

// The revision that the client has seen is not required, because its shard may be down.
bool ScheduledRead::CheckClientRevisions(const kv::ReadView& view) {
  const kv::Revision revision = std::max(min_revision_, call_.caller_clock().seen_revision);
  if (view.revision() < revision && RestartAtRevision(revision)) return false;
  if (view.revision() >= min_revision_) return true;
  const absl::Status error =
      absl::UnavailableError(absl::StrCat("synod: synod-min-revision ", min_revision_,
                                          " is ahead of this member's revision ", view.revision()));
  Fail(rpc::WithOutcome(error, rpc::Reason::kRejected, rpc::Execution::kNotExecuted));
  return false;
}

bool ScheduledRead::PlaceKeys(const kv::ReadView& view) {
  revision_ = call_.ReadRevision(view);
  if (view.shard_state() == nullptr) return true;
  if (const auto* range = std::get_if<const kv::RangeRequest*>(&subject_))
    return call_.sharded_calls().PlaceRange(call_, view, **range, revision_);
  if (const auto* txn = std::get_if<const kv::TxnRequest*>(&subject_))
    return call_.sharded_calls().PlaceTxn(call_, view, **txn, revision_);
  return true;
}

bool ScheduledRead::RestartEmptyRead(const kv::ReadView& view) {
  const auto* range = std::get_if<const kv::RangeRequest*>(&subject_);
  return range != nullptr && call_.is_sharded() &&
         call_.sharded_calls().RestartEmptyRange(call_, view, **range);
}

kv::RequiredAccess ScheduledRead::RequiredAccess() const {
  if (const auto* range = std::get_if<const kv::RangeRequest*>(&subject_))
    return kv::RequiredAccessFor(**range);
  if (const auto* txn = std::get_if<const kv::TxnRequest*>(&subject_))
    return kv::RequiredAccessFor(**txn);
  return std::get<kv::RequiredAccess>(subject_);
}

bool ScheduledRead::CheckAccess(const kv::ReadView& view) {
  if (!view.auth().enabled()) return true;
  const absl::Status rejection =
      call_.authorizer().Authorize(RequiredAccess(), view, is_cancelled_);
  if (rejection.ok()) return true;
  if (absl::IsCancelled(rejection)) {
    FailOrRestart(kv::Error::kCancelled);
  } else if (awaited_linearizable_read_) {
    Fail(rejection);
  } else {
    call_.loop().Post([this, denial = rejection] { ReauthorizeAfterLinearizableRead(denial); });
  }
  return false;
}

void ScheduledRead::ReauthorizeAfterLinearizableRead(const absl::Status& denial) {
  awaited_linearizable_read_ = true;
  call_.read_gate().Await(call_.client(), call_.deadline().value(),
                          [this, denial](group::Failure failure) {
                            if (IsQuorumUnavailable(failure)) return Fail(denial);
                            ResumeAfterWait(failure);
                          });
}

// A serializable read needs no quorum, so it waits only briefly and ignores a failure.
bool ScheduledRead::RestartAtRevision(kv::Revision revision) {
  if (!call_.is_sharded() || revision <= awaited_revision_) return false;
  if (!is_linearizable_ && !call_.backend().has_leader()) return false;
  awaited_revision_ = revision;
  const MonotonicTime now = call_.backend().Now();
  const MonotonicTime deadline =
      is_linearizable_ ? call_.deadline().value()
                       : now + std::min(kMaxSerializableWait, (call_.deadline().value() - now) / 2);
  const auto raise = [=, this](group::Failure) {
    AwaitRevision(call_, revision, deadline, [this](const RevisionWait& wait) {
      if (wait.alignment.is_complete) aligned_revision_ = wait.alignment.revision;
      ResumeAfterWait(is_linearizable_ ? wait.failure : group::Failure::kNone);
    });
  };
  if (awaited_linearizable_read_) {
    raise(group::Failure::kNone);
  } else {  // This member may merely lag behind its own shard.
    call_.loop().Post([=, this] { call_.read_gate().Await(call_.client(), deadline, raise); });
  }
  return true;
}

void ScheduledRead::FailOrRestart(kv::Error error) {
  if (error == kv::Error::kFutureRevision && RestartAtRevision(kPresentRevision)) return;
  if (error == kv::Error::kUnreadable) return Fail(UnreadableError(lost_key_));
  const bool is_too_large = error == kv::Error::kResponseTooLarge;
  const bool was_stopped = error == kv::Error::kCancelled;
  const bool exceeds_small_limits = is_small() && (is_too_large || was_stopped);
  if (exceeds_small_limits && !IsAbandoned()) {
    const bool needs_only_thread = kind_ == ReadKind::kShortRange || (is_on_loop() && was_stopped);
    kind_ = needs_only_thread ? ReadKind::kRange : ReadKind::kLarge;
    return RunFrom(Stage::kChooseThread);
  }
  if (was_stopped && call_.backend().Now() >= time_limit()) call_.RecordLimit(Limit::kReadDuration);
  if (was_stopped && !call_.cancelled()) return FailWith(group::Failure::kTimeout);
  if (is_too_large) call_.RecordLimit(Limit::kResponseSize);
  Fail(is_too_large ? ResponseTooLargeError(call_.options().memory.one_read()) : ToStatus(error));
}

void ScheduledRead::Fail(const absl::Status& status) {
  if (on_error_ == nullptr) return call_.Fail(status);
  std::exchange(on_error_, nullptr)(status);
}

void ScheduledRead::FailWith(group::Failure failure) {
  Fail(call_.RecordFailure(failure));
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
  return IsAbandonedAt(call_.backend().Now());
}

bool ScheduledRead::IsAbandonedAt(MonotonicTime now) const {
  const MonotonicTime read_deadline = std::min(call_.deadline().client_deadline(), time_limit());
  return call_.cancelled() || now >= read_deadline;
}

bool ScheduledRead::CancellationCheck::operator()() const {
  const MonotonicTime now = read.call_.backend().Now();
  if (read.IsAbandonedAt(now)) return true;
  const ClientServerOptions& options = read.call_.options();
  const absl::Duration max_duration = read.kind_ == ReadKind::kShortRange
                                          ? options.max_short_read_duration
                                          : options.max_small_read_duration;
  return read.is_small() && now - read.start_time_ > max_duration;
}

}  // namespace synod::api
