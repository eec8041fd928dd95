#include "tests/unit/api/support/range_hold.h"

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/time/time.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/command/validate.h"

namespace synod::api {

// A view that blocks range reads while Hold(true) is in effect.
class RangeHold::BlockingView final : public kv::ReadView {
 public:
  BlockingView(RangeHold& hold, std::shared_ptr<const kv::ReadView> view)
      : hold_(hold), view_(std::move(view)) {}

  Slot applied() const override { return view_->applied(); }
  kv::Revision revision() const override { return view_->revision(); }
  kv::Revision compact_revision() const override { return view_->compact_revision(); }
  kv::ClusterVersion cluster_version() const override { return view_->cluster_version(); }
  kv::ReadResult<kv::BackupRecord> LastBackup() const override { return view_->LastBackup(); }
  const sharding::v1::ShardState* shard_state() const override { return view_->shard_state(); }
  kv::Error ReadVersions(kv::ReadLimits limits,
                         absl::FunctionRef<absl::Status(const kv::Versions&)> read) const override {
    return view_->ReadVersions(limits, read);
  }

  kv::ReadResult<kv::RangeResponse> Range(const kv::RangeRequest& request, kv::ReadLimits limits,
                                          kv::KeyValueSink sink) const override {
    if (!kv::IsPointRead(request) && !hold_.BlockWhileHeld(limits.is_cancelled))
      return {kv::Error::kCancelled, {}};
    return view_->Range(request, limits, sink);
  }

  kv::ReadResult<kv::RangeResponse> BeginRange(kv::RangeCursor& cursor, kv::ReadLimits limits,
                                               kv::RangeSinks sinks) const override {
    if (!hold_.BlockWhileHeld(limits.is_cancelled)) return {kv::Error::kCancelled, {}};
    return view_->BeginRange(cursor, limits, sinks);
  }

  kv::Error ContinueRange(kv::RangeCursor& cursor,
                          absl::FunctionRef<bool(const kv::KeyValueView&)> sink) const override {
    return view_->ContinueRange(cursor, sink);
  }

  kv::ReadResult<int64_t> LoginExpiry(absl::string_view user,
                                      int64_t signed_expiry) const override {
    return view_->LoginExpiry(user, signed_expiry);
  }

  int64_t DeadKeysIn(kv::KeyRange range, bool is_historical) const override {
    return view_->DeadKeysIn(range, is_historical);
  }

  kv::ReadResult<kv::TxnResponse> TxnAt(kv::Revision revision, const kv::TxnRequest& request,
                                        kv::ReadLimits limits) const override {
    if (!kv::IsPointRead(request) && !hold_.BlockWhileHeld(limits.is_cancelled))
      return {kv::Error::kCancelled, {}};
    return view_->TxnAt(revision, request, limits);
  }

  kv::ReadResult<kv::HashResponse> Hash(kv::Revision revision,
                                        kv::ReadLimits limits) const override {
    if (!hold_.BlockWhileHeld(limits.is_cancelled)) return {kv::Error::kCancelled, {}};
    return view_->Hash(revision, limits);
  }

  absl::StatusOr<uint64_t> ScrubValues(kv::ScrubCursor& cursor) const override {
    return view_->ScrubValues(cursor);
  }
  absl::StatusOr<std::string> ReadVersion(const kv::VersionId& id, bool repair) const override {
    return view_->ReadVersion(id, repair);
  }
  kv::ReadResult<std::string> ProbeWrite(const kv::Request& request,
                                         kv::IsCancelled is_cancelled) const override {
    return view_->ProbeWrite(request, is_cancelled);
  }
  kv::Error Walk(const kv::Span& span, kv::Revision revision, kv::VersionVisitor visit,
                 kv::IsCancelled is_cancelled, kv::SkippedKeys* skipped) const override {
    if (!hold_.BlockWhileHeld(is_cancelled)) return kv::Error::kCancelled;
    return view_->Walk(span, revision, visit, is_cancelled, skipped);
  }

  kv::ReadResult<kv::ChangeCursor> Changes(const kv::ChangeCursor& from,
                                           kv::ChangeReader& reader) const override {
    return view_->Changes(from, reader);
  }

  kv::ReadResult<kv::AlarmResponse> Alarms(kv::AlarmType type) const override {
    return view_->Alarms(type);
  }

  const kv::AuthStore& auth() const override { return view_->auth(); }

  kv::Error Authorize(const kv::Principal& principal, const kv::RequiredAccess& access,
                      kv::IsCancelled is_cancelled) const override {
    return view_->Authorize(principal, access, is_cancelled);
  }

  kv::ReadResult<std::optional<kv::Result>> FindRetryResult(
      const kv::Command& command) const override {
    return view_->FindRetryResult(command);
  }

  kv::ReadResult<std::vector<kv::Lease>> Leases(int64_t after, size_t limit) const override {
    return view_->Leases(after, limit);
  }

  kv::ReadResult<std::optional<kv::Lease>> FindLease(int64_t id) const override {
    return view_->FindLease(id);
  }

  kv::ReadResult<std::vector<std::string>> KeysOfLease(int64_t id,
                                                       kv::ReadLimits limits) const override {
    return view_->KeysOfLease(id, limits);
  }

 private:
  RangeHold& hold_;
  const std::shared_ptr<const kv::ReadView> view_;
};

std::shared_ptr<const kv::ReadView> RangeHold::Wrap(std::shared_ptr<const kv::ReadView> view) {
  return std::make_shared<BlockingView>(*this, std::move(view));
}

void RangeHold::Hold(bool held) {
  absl::MutexLock lock(&mutex_);
  held_ = held;
}

bool RangeHold::AwaitBlockedReads(size_t count) {
  absl::MutexLock lock(&mutex_);
  const auto enough_reads_blocked = [&]() ABSL_SHARED_LOCKS_REQUIRED(mutex_) {
    return blocked_count_ >= count;
  };
  return mutex_.AwaitWithTimeout(absl::Condition(&enough_reads_blocked), absl::Seconds(20));
}

size_t RangeHold::blocked_count() const {
  absl::MutexLock lock(&mutex_);
  return blocked_count_;
}

size_t RangeHold::started_count() const {
  absl::MutexLock lock(&mutex_);
  return started_count_;
}

bool RangeHold::BlockWhileHeld(kv::IsCancelled is_cancelled) {
  absl::MutexLock lock(&mutex_);
  ++started_count_;
  ++blocked_count_;
  const auto is_released = [this]() ABSL_NO_THREAD_SAFETY_ANALYSIS { return !held_; };
  bool canceled = false;
  while (!canceled &&
         !mutex_.AwaitWithTimeout(absl::Condition(&is_released), absl::Milliseconds(1))) {
    canceled = is_cancelled();
  }
  --blocked_count_;
  return !canceled;
}

}  // namespace synod::api
