#include "tests/unit/api/support/range_hold.h"

#include <optional>
#include <utility>

#include "absl/time/time.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/command/validate.h"

namespace synod::api {

// A view that blocks range reads while Hold(true) is in effect.
class RangeHold::BlockingView final : public kv::ReadView {
 public:
  BlockingView(RangeHold& hold, std::shared_ptr<const kv::ReadView> view)
      : ReadView(*view), hold_(hold), view_(std::move(view)) {}

  kv::Error ReadVersions(kv::ReadLimits limits,
                         absl::FunctionRef<absl::Status(const kv::Versions&)> read) const override {
    if (!hold_.BlockWhileHeld(limits.is_cancelled)) return kv::Error::kCancelled;
    return view_->ReadVersions(limits, read);
  }

  kv::ReadResult<kv::RangeResponse> Range(const kv::RangeRequest& request, kv::ReadLimits limits,
                                          kv::KeyValueSink sink) const override {
    if (!kv::IsPointRead(request) && !hold_.BlockWhileHeld(limits.is_cancelled))
      return std::unexpected(kv::Error::kCancelled);
    return view_->Range(request, limits, sink);
  }

  kv::ReadResult<kv::RangeResponse> BeginRange(kv::RangeCursor& cursor, kv::ReadLimits limits,
                                               kv::RangeSinks sinks) const override {
    if (!hold_.BlockWhileHeld(limits.is_cancelled)) return std::unexpected(kv::Error::kCancelled);
    return view_->BeginRange(cursor, limits, sinks);
  }

  kv::Error ContinueRange(kv::RangeCursor& cursor,
                          absl::FunctionRef<bool(const kv::KeyValueView&)> sink) const override {
    return view_->ContinueRange(cursor, sink);
  }

  kv::ReadResult<kv::TxnResponse> TxnAt(kv::Revision revision, const kv::TxnRequest& request,
                                        kv::ReadLimits limits) const override {
    if (!kv::IsPointRead(request) && !hold_.BlockWhileHeld(limits.is_cancelled))
      return std::unexpected(kv::Error::kCancelled);
    return view_->TxnAt(revision, request, limits);
  }

  kv::Error Authorize(const kv::Principal& principal, const kv::RequiredAccess& access,
                      kv::IsCancelled is_cancelled) const override {
    return view_->Authorize(principal, access, is_cancelled);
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
