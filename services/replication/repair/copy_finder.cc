#include "services/replication/repair/copy_finder.h"

#include <algorithm>
#include <vector>

#include "common/base/check.h"
#include "services/store/kv/repair_reads.h"

namespace synod::repair {
namespace {

constexpr absl::Duration kCopyPollInterval = absl::Milliseconds(500);
constexpr absl::Duration kMinRepairBackoff = absl::Milliseconds(100);
constexpr absl::Duration kMaxRepairBackoff = absl::Seconds(10);
constexpr absl::Duration kLostValueGracePeriod = absl::Seconds(30);  // Spans several retries.
// Further lost values are not counted, and are retried only when they are read.
constexpr size_t kMaxLostValues = 4096;

constexpr double kMinFetchBytesPerSecond = 512 << 10;
// Readers skip a peer for this long after it has timed out.
constexpr absl::Duration kSilentPeerPause = absl::Seconds(5);

bool FitsRecord(const std::string& copy, const kv::DamagedValue& value) {
  return copy.size() + storage::kValueHeaderBytes == value.address.size;
}

}  // namespace

void CopyFinder::Stop() {
  is_stopped_ = true;
  absl::MutexLock lock(&fetch_mutex_);
}

absl::StatusOr<std::string> CopyFinder::Await(const kv::DamagedValue& value) {
  while (!is_stopped_ && deps_.wait(kMinRepairBackoff)) {
    const Slot chosen = deps_.status().chosen;  // At least the slot that is being applied.
    if (!deps_.wait(kCopyPollInterval)) break;
    // The error may have been transient.
    if (auto local = kv::ReadVersion(*deps_.state->View(), value.id, /*repair=*/false); local.ok())
      return local;
    ValueCopy copy = FetchFromAnyPeer(value);
    if (copy.value) return *std::move(copy.value);
    // An intact peer has applied the command and no longer has the value, so waiting is futile.
    // That peer can supply a state in which the command is already applied.
    // The result has no error class, so that a restart rebuilds the state.
    if (copy.applied && copy.applied >= chosen) return absl::DataLossError(value.cause.message());
  }
  return kv::LostValueError(value);
}

absl::StatusOr<std::string> CopyFinder::ReadLocalCopy(const kv::VersionId& id) const {
  absl::StatusOr<std::string> value = kv::ReadVersion(*deps_.state->View(), id, /*repair=*/false);
  if (value.ok() || deps_.state->quarantined() == nullptr) return value;
  absl::StatusOr<std::string> kept =
      kv::ReadVersion(*deps_.state->NewestView(), id, /*repair=*/false);
  return kept.ok() ? kept : value;
}

std::optional<std::string> CopyFinder::Find(const kv::DamagedValue& value) {
  // The error may be transient, a small value has a second copy, and `value` may belong to an
  // incoming snapshot.
  absl::StatusOr<std::string> local = ReadLocalCopy(value.id);
  if (local.ok() && FitsRecord(*local, value)) return *std::move(local);
  Backoff backoff(kMinRepairBackoff, kMaxRepairBackoff);
  {
    absl::MutexLock lock(&mutex_);
    if (const auto lost = lost_values_.find(value.id); lost != lost_values_.end()) {
      if (deps_.clock->Monotonic() < lost->second.retry_time) return std::nullopt;
      backoff = lost->second.backoff;
    }
  }
  std::optional<std::string> copy = FetchFromAnyPeer(value).value;
  // A version that the current state does not contain cannot be retried, so it is not tracked.
  if (copy || absl::IsNotFound(local.status())) return copy;
  absl::MutexLock lock(&mutex_);
  if (!lost_values_.contains(value.id)) {
    deps_.logger->Error("a value is damaged and no reachable member has a good copy")
        .With("key", value.id.key)
        .With("revision", value.id.position.revision)
        .With("error", value.cause.message());
    if (lost_values_.size() == kMaxLostValues) return std::nullopt;
  }
  const MonotonicTime retry_time = deps_.clock->Monotonic() + backoff.Next();
  lost_values_.insert_or_assign(value.id, LostValue{backoff, retry_time});
  SYNOD_CHECK(lost_values_.size() <= kMaxLostValues);
  return std::nullopt;
}

ValueCopy CopyFinder::FetchFromAnyPeer(const kv::DamagedValue& value) {
  const absl::Duration timeout =
      fetch_timeout_ + absl::Seconds(value.address.size / kMinFetchBytesPerSecond);
  const NodeStatus status = deps_.status();
  ValueCopy result;
  for (const Member& member : status.members) {
    if (member.id == status.self) continue;
    absl::StatusOr<ValueCopy> copy = Fetch(member.id, value.id, timeout);
    if (!copy.ok()) continue;
    if (copy->value && FitsRecord(*copy->value, value)) return *std::move(copy);
    if (!copy->is_state_damaged) result.applied = std::max(result.applied, copy->applied);
  }
  return result;
}

absl::StatusOr<ValueCopy> CopyFinder::Fetch(NodeId peer, const kv::VersionId& id,
                                            absl::Duration timeout) {
  absl::ReaderMutexLock fetch_lock(&fetch_mutex_);
  if (is_stopped_) return absl::CancelledError();
  {
    absl::MutexLock lock(&mutex_);
    const MonotonicTime now = deps_.clock->Monotonic();
    std::erase_if(skip_peer_until_, [now](const auto& entry) { return entry.second <= now; });
    if (skip_peer_until_.contains(peer)) return absl::UnavailableError("the peer is unresponsive");
  }
  absl::StatusOr<ValueCopy> copy = deps_.fetch_value(peer, id, timeout);
  if (absl::IsDeadlineExceeded(copy.status())) {
    absl::MutexLock lock(&mutex_);
    skip_peer_until_[peer] = deps_.clock->Monotonic() + kSilentPeerPause;
  }
  return copy;
}

void CopyFinder::RetryLostValues() {
  std::vector<kv::VersionId> due;
  {
    absl::MutexLock lock(&mutex_);
    const MonotonicTime now = deps_.clock->Monotonic();
    for (const auto& [id, lost] : lost_values_) {
      if (lost.retry_time <= now) due.push_back(id);
    }
  }
  for (const kv::VersionId& id : due) {
    // The read calls Find() through the damage handler, so `mutex_` must not be held. NotFound
    // means that a compaction has removed the version.
    const absl::Status status = kv::ReadVersion(*deps_.state->View(), id, /*repair=*/true).status();
    absl::MutexLock lock(&mutex_);
    if (status.ok() || absl::IsNotFound(status)) lost_values_.erase(id);
  }
}

void CopyFinder::OnFound(const kv::VersionId& id) {
  absl::MutexLock lock(&mutex_);
  lost_values_.erase(id);
}

size_t CopyFinder::lost_count() const {
  absl::MutexLock lock(&mutex_);
  return lost_values_.size();
}

bool CopyFinder::MayNeedPeer() {
  absl::MutexLock lock(&mutex_);
  if (lost_values_.empty()) return false;
  const MonotonicTime now = deps_.clock->Monotonic();
  if (last_request_time_ < now - kMaxRepairBackoff) first_request_time_ = now;
  last_request_time_ = now;
  return now - first_request_time_ < kLostValueGracePeriod;
}

}  // namespace synod::repair
