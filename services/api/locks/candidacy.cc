#include "services/api/locks/candidacy.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "common/etcd/metadata.h"
#include "common/etcd/outcome.h"
#include "common/random.h"
#include "services/api/error_table.h"

namespace synod::api {
namespace {

// Of a lease that the client did not bring (etcd: client/v3/concurrency/session.go).
constexpr int64_t kOwnTtl = 60;

// How often the entry repeats the name and the value, and what comes to the name: a slash and the
// lease.
constexpr size_t kCopiesOfName = 5;
constexpr size_t kCopiesOfValue = 3;
constexpr size_t kLeaseBytes = 18;

// While the cluster has no leader, say. Most leases have ended after as many attempts.
constexpr int kMostLeaveAttempts = 60;
constexpr absl::Duration kLeaveInterval = absl::Seconds(1);

watch::WatchRequest DeletionOf(std::string key, kv::Revision start) {
  return {.key = std::move(key), .start = start, .puts = false};
}

}  // namespace

void Candidacy::Enter(const std::string& name, int64_t lease, std::optional<std::string> value) {
  candidates_.emplace(name);
  if (Metadata(etcd::kRequestIdKey).data() != nullptr) {
    return Fail(absl::InvalidArgumentError(
        "synod: Lock and Campaign take no synod-request-id: call again with the same lease"));
  }
  value_ = std::move(value);
  lease_ = lease;
  const size_t value_bytes = value_.has_value() ? value_->size() : 0;
  if (kCopiesOfName * (name.size() + kLeaseBytes) + kCopiesOfValue * value_bytes >
      options().max_request_bytes) {
    return Fail(ToStatus(errors::kRequestTooLarge));
  }
  if (lease_ != 0) return Propose(Entry());
  lease_ = static_cast<int64_t>(RandomNumber() >> 1 | 1);
  Propose(kv::LeaseGrantRequest{lease_, std::max(kOwnTtl, options().min_lease_ttl)});
}

kv::TxnRequest Candidacy::Entry() {
  key_ = candidates_->KeyOf(lease_);
  const kv::PutRequest put{.key = key_, .value = value_.value_or(""), .lease = lease_};
  kv::TxnRequest entry = IfCreatedAt(0, key_, put);
  entry.failure.emplace_back(kv::RangeRequest{.key = key_, .keys_only = true});
  // The key is this call's from now on, not that of an earlier one that may still want to delete
  // it.
  kv::PutRequest again = put;
  again.ignore_value = !value_.has_value();
  entry.failure.emplace_back(std::move(again));
  return entry;
}

void Candidacy::Written(kv::Result result) {
  if (failed_.has_value()) return WaitingCall::Fail(*failed_);
  if (std::holds_alternative<kv::LeaseGrantResponse>(result.response)) {
    return ProposeInTurn(Entry());
  }
  const auto& txn = std::get<kv::TxnResponse>(result.response);
  entered_ = result.revision;
  created_ = txn.succeeded
                 ? entered_
                 : std::get<kv::RangeResponse>(txn.responses[0]).kvs.at(0).create_revision;
  // This node has applied the entry, so its newest view will do.
  PostToLoop([this] { BeginRead(/*linearizable=*/false, ReadKind::kRange); });
}

void Candidacy::Changed(const std::string&) {
  BeginRead(/*linearizable=*/true, ReadKind::kRange);
}

void Candidacy::Read(const kv::ReadView& view) {
  const auto given_up = [this] { return GivenUp(); };
  auto standing = FindStanding(view, *candidates_, {.key = key_, .create_revision = created_},
                               {given_up, answer_bytes()});
  if (standing.error != kv::Error::kNone) return FailRead(standing.error);
  if (!standing.response.there) {
    created_ = 0;
    return Fail(Lost());
  }
  before_ = std::move(standing.response.before);
  if (cancelled()) return Fail(ToStatus(kv::Error::kGivenUp));
  if (!before_.has_value()) return Granted(view.revision());
  const kv::Revision next = view.revision() + 1;
  Await({DeletionOf(key_, next), DeletionOf(before_->key, next)});
}

void Candidacy::Fail(const absl::Status& status) {
  if (created_ == 0 || (shares_key() && !before_.has_value())) return WaitingCall::Fail(status);
  if (!failed_.has_value()) {
    failed_ = status;
    return Leave();
  }
  // It could not leave. A client that waits has waited long enough.
  const bool stopped = etcd::OutcomeOf(status).reason == etcd::Reason::kStopping;
  if (stopped || !cancelled() || ++leave_attempts_ >= kMostLeaveAttempts) {
    return WaitingCall::Fail(*failed_);
  }
  PostToLoop([this] { loop().AddTimer(kLeaveInterval, [this] { Leave(); }); });
}

void Candidacy::Leave() {
  OutliveClient();
  kv::TxnRequest leave;
  leave.compare.push_back({.target = kv::CompareTarget::kMod, .key = key_, .number = entered_});
  if (shares_key()) {
    leave.compare.push_back({.target = kv::CompareTarget::kCreate,
                             .key = before_->key,
                             .number = before_->create_revision});
  }
  leave.success.emplace_back(kv::DeleteRangeRequest{.key = key_});
  ProposeInTurn(std::move(leave));
}

}  // namespace synod::api
