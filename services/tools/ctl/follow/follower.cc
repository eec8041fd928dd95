#include "services/tools/ctl/follow/follower.h"

#include <algorithm>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/etcd/errors.h"
#include "etcd/kv.grpc.pb.h"
#include "services/tools/ctl/client/store_call.h"
#include "services/tools/ctl/follow/comparison.h"
#include "synod/cluster/v1/standby.grpc.pb.h"

namespace synod::ctl {
namespace {

using cluster::v1::MirrorRequest;
using cluster::v1::Standby;

// Counts toward the size of a batch, which also limits the number of its fields.
constexpr size_t kMirroredChangeOverheadBytes = 256;
constexpr int kMaxMirroredLeasesPerRequest = 1000;
// A catch-up fails if no change arrives for this long.
constexpr absl::Duration kMaxCatchUpStall = absl::Minutes(1);

absl::Status ConcurrentSwitchError() {
  return absl::AbortedError("another command has begun, committed or aborted a switch");
}

// The limits on keys, messages and their fields have no error of etcd.
bool IsSizeError(const absl::Status& status) {
  if (const auto error = etcd::ErrorOf(status)) return error == etcd::Error::kRequestTooLarge;
  return absl::IsResourceExhausted(status) || absl::IsInvalidArgument(status);
}

absl::Status ExceedsLimitError(const mvccpb::KeyValue& change, const absl::Status& rejection) {
  return absl::FailedPreconditionError(absl::StrCat(
      "etcd's revision ", change.mod_revision(), " exceeds a limit of the standby, with ",
      change.key().size(), " bytes in the key ", QuoteKeyPrefix(change.key()), " and ",
      change.value().size(), " bytes in its value (", rejection.message(),
      "); raise --max-request-bytes on the nodes, or delete the key in etcd and import a new "
      "snapshot"));
}

}  // namespace

absl::Status Follower::Attach() {
  auto status = synod_.Call<Standby>(&Standby::Stub::GetStandby, {});
  RETURN_IF_ERROR(ExplainStoreError(status.status()));
  status_ = *std::move(status);
  if (const uint64_t id = status_.position().etcd_cluster_id(); id != 0) etcd_.set_cluster_id(id);
  return absl::OkStatus();
}

absl::StatusOr<int64_t> Follower::ReadEtcdRevision() {
  ASSIGN_OR_RETURN(const etcdserverpb::ResponseHeader header, etcd_.ReadHeader());
  if (header.revision() < revision()) {
    return DivergenceError(absl::StrCat("etcd is at revision ", header.revision(),
                                        ", before the standby's ", revision()));
  }
  // A snapshot does not name its cluster, so a sample of the keys has to identify it.
  if (etcd_.cluster_id() == 0)
    RETURN_IF_ERROR(CompareFirstKeys(synod_, etcd_.client(), revision()));
  etcd_.set_cluster_id(header.cluster_id());
  RETURN_IF_ERROR(CheckLag(header.revision() - revision()));
  return header.revision();
}

absl::Status Follower::CopyChanges(absl::Duration duration, std::optional<int64_t> last_revision) {
  const MonotonicTime end = SystemClock().Monotonic() + duration;
  while (!last_revision || revision() < *last_revision) {
    const absl::Duration remaining = end - SystemClock().Monotonic();
    if (remaining <= absl::ZeroDuration()) break;
    if (!stream_) stream_.emplace(&etcd_.client().session(), etcd_.cluster_id(), revision());
    if (pending_.empty()) {
      auto changes = stream_->Take(remaining);
      // Another follower may have copied the history that this stream can no longer receive.
      if (!changes.ok() && stream_->last_received_revision() < revision()) {
        stream_.reset();
        continue;
      }
      ASSIGN_OR_RETURN(pending_, std::move(changes));
    }
    RETURN_IF_ERROR(DropAppliedChanges());
    if (!pending_.empty()) RETURN_IF_ERROR(SendPendingChanges());
  }
  return absl::OkStatus();
}

absl::Status Follower::CatchUp() {
  ASSIGN_OR_RETURN(const int64_t target, ReadEtcdRevision());
  while (revision() < target) {
    const std::pair before(revision(), status_.position().staged_changes());
    RETURN_IF_ERROR(CopyChanges(kMaxCatchUpStall, target));
    if (before == std::pair(revision(), status_.position().staged_changes()))
      return absl::UnavailableError(absl::StrCat("etcd does not send revision ", revision() + 1));
  }
  return absl::OkStatus();
}

absl::Status Follower::DropAppliedChanges() {
  const std::pair next(revision() + 1, status_.position().staged_changes());
  while (!pending_.empty()) {
    const std::pair first(pending_.front().mod_revision(), first_pending_index_);
    if (first == next) break;
    if (first > next) return DivergenceError(absl::StrCat("etcd skipped revision ", next.first));
    pending_.pop_front();
    const bool continues = !pending_.empty() && pending_.front().mod_revision() == first.first;
    first_pending_index_ = continues ? first_pending_index_ + 1 : 0;
  }
  return absl::OkStatus();
}

absl::Status Follower::SendPendingChanges() {
  MirrorRequest request;
  size_t bytes = 0;
  for (const mvccpb::KeyValue& change : pending_) {
    bytes += kMirroredChangeOverheadBytes + change.key().size() + change.value().size();
    if (bytes > max_batch_bytes_ && !request.changes().empty()) {
      request.set_is_partial(change.mod_revision() == request.changes().rbegin()->mod_revision());
      break;
    }
    *request.add_changes() = change;
  }

  const absl::Status status = Send(request);
  if (etcd::ErrorOf(status) == etcd::Error::kNoSpace) {
    return absl::FailedPreconditionError(
        "the standby has a NOSPACE alarm; give it more space, run 'synodctl alarm disarm' on it, "
        "and follow again");
  }
  if (!IsSizeError(status)) return status;
  if (request.changes_size() == 1) return ExceedsLimitError(request.changes(0), status);
  max_batch_bytes_ /= 2;
  return absl::OkStatus();
}

absl::Status Follower::Send(MirrorRequest& request) {
  *request.mutable_from() = status_.position();
  request.mutable_from()->set_etcd_cluster_id(etcd_.cluster_id());
  ASSIGN_OR_RETURN(const auto response, synod_.Call<Standby>(&Standby::Stub::Mirror, request));
  if (response.status().phase() != status_.phase() ||
      response.status().position().epoch() != status_.position().epoch())
    return ConcurrentSwitchError();
  status_ = response.status();
  if (status_.position().etcd_cluster_id() != etcd_.cluster_id())
    return absl::FailedPreconditionError("another command follows another etcd cluster");
  if (response.diverged_key().empty()) return absl::OkStatus();
  return DivergenceError(absl::StrCat("etcd's revision ", revision() + 1, " does not fit the key ",
                                      QuoteKeyPrefix(response.diverged_key())));
}

absl::StatusOr<LeaseTtls> Follower::ReadStandbyLeases() {
  using store::v1::Store;
  LeaseTtls leases;
  store::v1::ListLeasesRequest request;
  for (;;) {
    ASSIGN_OR_RETURN(const auto page, synod_.Call<Store>(&Store::Stub::ListLeases, request));
    for (const store::v1::Lease& lease : page.leases()) {
      leases[lease.id()] = lease.ttl_seconds();
      request.set_after_id(lease.id());
    }
    if (!page.more()) return leases;
  }
}

// The standby is read first, so that every lease which is missing from etcd's list has ended.
absl::StatusOr<LeaseTtls> Follower::CopyLeases(const LeaseTtls& known) {
  ASSIGN_OR_RETURN(const LeaseTtls stored, ReadStandbyLeases());
  ASSIGN_OR_RETURN(LeaseTtls leases, etcd_.ReadLeases(known));
  LeaseTtls updates = leases;
  for (const auto& [id, ttl] : stored) {
    if (updates[id] == ttl) updates.erase(id);  // An ended lease gets a TTL of 0.
  }

  MirrorRequest request;
  for (const auto& [id, ttl] : updates) {
    MirrorRequest::Lease& lease = *request.add_leases();
    lease.set_id(id);
    lease.set_ttl_seconds(ttl);
    if (request.leases_size() < kMaxMirroredLeasesPerRequest && id != updates.rbegin()->first)
      continue;
    RETURN_IF_ERROR(Send(request));
    request.Clear();
  }
  return leases;
}

absl::Status Follower::CopyCompaction() {
  using etcdserverpb::KV;
  ASSIGN_OR_RETURN(const int64_t compacted, etcd_.ReadCompactRevision(status_.compact_revision()));
  etcdserverpb::CompactionRequest request;
  request.set_revision(std::min(compacted, revision()));
  if (request.revision() <= status_.compact_revision()) return absl::OkStatus();
  const absl::Status status = synod_.Call<KV>(&KV::Stub::Compact, request).status();
  return etcd::ErrorOf(status) == etcd::Error::kCompacted ? absl::OkStatus() : status;
}

absl::Status Follower::ChangePhase(cluster::v1::SwitchRequest::Step step) {
  using cluster::v1::StandbyStatus;
  using cluster::v1::SwitchRequest;
  SwitchRequest request;
  request.set_step(step);
  if (step == SwitchRequest::COMMIT) request.set_fence_id(FenceIdOf(status_));
  *request.mutable_from() = status_.position();
  request.mutable_from()->set_etcd_cluster_id(etcd_.cluster_id());
  ASSIGN_OR_RETURN(const auto response, synod_.Call<Standby>(&Standby::Stub::Switch, request));
  status_ = response.status();
  // An earlier attempt of the call may have succeeded.
  const StandbyStatus::Phase wanted = step == SwitchRequest::BEGIN    ? StandbyStatus::SWITCHING
                                      : step == SwitchRequest::COMMIT ? StandbyStatus::SWITCHED
                                                                      : StandbyStatus::FOLLOWING;
  return status_.phase() == wanted ? absl::OkStatus() : ConcurrentSwitchError();
}

absl::StatusOr<int64_t> Follower::CompareKeys() {
  return CompareAllKeys(synod_, etcd_.client(), revision());
}

}  // namespace synod::ctl
