#include "services/api/locks/candidacy.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "common/base/random.h"
#include "common/etcd/metadata.h"
#include "common/etcd/outcome.h"
#include "common/etcd/queue_entry.h"
#include "etcd/mvcc.pb.h"
#include "services/api/core/error_table.h"

namespace synod::api {
namespace {

// TTL of the lease that is granted if the client does not provide one. The value comes from etcd's
// client/v3/concurrency/session.go.
constexpr int64_t kDefaultSessionTtlSeconds = 60;

// These constants are used to estimate the size of the transaction that creates a candidate's key.
// The transaction contains several copies of the name and the value. The key is the name plus a
// suffix, which consists of a slash and the lease ID.
constexpr size_t kNameCopies = 5;
constexpr size_t kValueCopies = 3;
constexpr size_t kLeaseSuffixBytes = 18;

// A candidate is a Lock or Campaign call (see candidacy.h). It withdraws from the queue by deleting
// its key. If the deletion fails, for example because the cluster has no leader, the candidate
// retries. By the last attempt, the key's lease has usually expired anyway.
constexpr int kMaxWithdrawAttempts = 60;
constexpr absl::Duration kWithdrawRetryInterval = absl::Seconds(1);

// How long a candidate keeps its place after a balancer has abandoned the attempt. By default, a
// balancer stops retrying after 15 seconds.
constexpr absl::Duration kResumeGracePeriod = absl::Seconds(20);

watch::WatchRequest WatchForDeletion(std::string key, kv::Revision start_revision) {
  return {.key = std::move(key), .start_revision = start_revision, .include_puts = false};
}

}  // namespace

void CandidateCall::Enqueue(const std::string& name, int64_t lease,
                            std::optional<std::string> value) {
  candidates_.emplace(name);
  if (Metadata(etcd::kRequestIdKey).data() != nullptr) {
    return Fail(absl::InvalidArgumentError(
        "synod: Lock and Campaign do not support synod-request-id; retry with the same lease"));
  }
  value_ = std::move(value);
  lease_ = lease;
  const size_t value_bytes = value_.has_value() ? value_->size() : 0;
  if (kNameCopies * (name.size() + kLeaseSuffixBytes) + kValueCopies * value_bytes >
      options().max_request_bytes) {
    return Fail(ToStatus(errors::kRequestTooLarge));
  }
  session_ =
      writer().ExchangeSession(std::nullopt);  // The session applies to the key, not to the lease.
  if (lease_ != 0) {
    if (Metadata(etcd::kAlreadyQueuedKey).empty()) return writer().Submit(BuildEnqueueTxn());
    return reader().Authorize(/*linearizable=*/true);  // Confirms that there is a quorum.
  }
  if (!absl::SimpleAtoi(Metadata(etcd::kLockLeaseKey), &lease_) || lease_ <= 0) {
    lease_ = static_cast<int64_t>(RandomNumber() >> 1 | 1);  // A random positive lease ID.
  }
  writer().Submit(kv::LeaseGrantRequest{
      lease_, std::max(kDefaultSessionTtlSeconds, options().min_lease_ttl_seconds)});
}

void CandidateCall::OnAuthorized() {
  ResetDeadline();
  writer().Submit(BuildEnqueueTxn());
}

kv::TxnRequest CandidateCall::BuildEnqueueTxn() {
  key_ = candidates_->KeyForLease(lease_);
  writer().ExchangeSession(session_);
  const kv::PutRequest put{.key = key_, .value = value_.value_or(""), .lease = lease_};
  kv::TxnRequest txn = TxnIfCreatedAt(0, key_, put);
  txn.failure.emplace_back(kv::RangeRequest{.key = key_, .keys_only = true});
  // If the key already exists, overwrite it. An earlier Lock or Campaign call may still be using
  // the key. If that call withdraws, the new mod revision prevents it from deleting the key.
  kv::PutRequest overwrite = put;
  overwrite.ignore_value = !value_.has_value();
  txn.failure.emplace_back(std::move(overwrite));
  return txn;
}

void CandidateCall::OnApplied(kv::Result result) {
  if (failure_.has_value()) return WaitingCall::Fail(*failure_);
  if (std::holds_alternative<kv::LeaseGrantResponse>(result.response)) {
    return writer().SubmitFollowUp(BuildEnqueueTxn());
  }
  // Every attempt has its own sequence number, so a stored result belongs to some other write.
  if (result.is_duplicate) return Fail(ToStatus(kv::Error::kRequestIdInUse));
  const auto& txn = std::get<kv::TxnResponse>(result.response);
  enqueue_revision_ = result.revision;
  create_revision_ = enqueue_revision_;
  int64_t version = 1;
  if (!txn.succeeded) {
    const kv::KeyValue& previous = std::get<kv::RangeResponse>(txn.responses[0]).kvs.at(0);
    create_revision_ = previous.create_revision;
    version = previous.version + 1;
  }
  PostToLoop([this, version] {
    ReportQueueEntry(version);
    // This node has already applied the transaction, so a serializable read is sufficient.
    reader().Start(/*linearizable=*/false, ReadKind::kRange);
  });
}

void CandidateCall::ReportQueueEntry(int64_t version) {
  if (!session_ || !wants_messages() || key_.size() > etcd::kMaxQueueEntryKeyBytes) return;
  mvccpb::KeyValue entry;
  entry.set_key(key_);
  entry.set_create_revision(create_revision_);
  entry.set_mod_revision(enqueue_revision_);
  entry.set_version(version);
  HeaderList metadata;
  metadata.Add(etcd::kQueueEntryKey, absl::Base64Escape(entry.SerializeAsString()),
               /*never_index=*/true);
  SendHeaders(metadata);
}

void CandidateCall::OnChanged(const std::string&) {
  reader().Start(/*linearizable=*/true, ReadKind::kRange);
}

void CandidateCall::Read(const kv::ReadView& view) {
  auto position = FindQueuePosition(
      view, *candidates_, {.key = key_, .create_revision = create_revision_}, reader().limits());
  if (position.error != kv::Error::kNone) return reader().FailOrRestart(position.error);
  if (!position.response.own_key_exists) {
    create_revision_ = 0;
    return Fail(SessionExpiredError());
  }
  const std::optional<kv::KeyValue>& predecessor = position.response.predecessor;
  if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
  if (!predecessor.has_value()) return OnGranted(view.revision());
  const kv::Revision watch_start_revision = view.revision() + 1;
  AwaitChange({WatchForDeletion(key_, watch_start_revision),
               WatchForDeletion(predecessor->key, watch_start_revision)});
}

void CandidateCall::Fail(const absl::Status& status) {
  if (session_ && key_.empty() && absl::IsFailedPrecondition(status)) {
    return writer().SubmitFollowUp(
        BuildEnqueueTxn());  // An earlier attempt has already granted the lease.
  }
  if (create_revision_ == 0) return WaitingCall::Fail(status);
  if (!failure_.has_value()) {
    failure_ = status;
    const bool may_be_retried =
        session_ && (cancelled() ? !cancelled_explicitly()
                                 : etcd::OutcomeOf(status).fault != etcd::Fault::kClient);
    if (!may_be_retried) return Withdraw();
    return PostToLoop([this] {
      AbortWithStatus(*failure_);
      WithdrawAfterGracePeriod(kResumeGracePeriod);
    });
  }
  // The withdrawal failed. Retry only if the client is no longer waiting for a response.
  const bool is_server_stopping = etcd::OutcomeOf(status).reason == etcd::Reason::kStopping;
  if (is_server_stopping || !cancelled() || ++withdraw_attempts_ >= kMaxWithdrawAttempts) {
    return WaitingCall::Fail(*failure_);
  }
  PostToLoop([this] { loop().AddTimer(kWithdrawRetryInterval, [this] { Withdraw(); }); });
}

void CandidateCall::WithdrawAfterGracePeriod(absl::Duration remaining) {
  if (environment().stopping) return WaitingCall::Fail(*failure_);
  if (remaining <= absl::ZeroDuration()) return Withdraw();
  loop().AddTimer(kWithdrawRetryInterval, [this, remaining] {
    WithdrawAfterGracePeriod(remaining - kWithdrawRetryInterval);
  });
}

// A balancer builds an equivalent transaction (balancer/proxy/queued_key.h). Keep the two in sync.
void CandidateCall::Withdraw() {
  DetachFromClient();
  kv::TxnRequest txn;
  txn.compare.push_back(
      {.target = kv::CompareTarget::kMod, .key = key_, .number = enqueue_revision_});
  kv::DeleteRangeRequest delete_key{.key = key_};
  if (reuses_existing_key()) {
    // Delete the key only if some other key is older. Any older key will do, because the
    // predecessor may be withdrawing at the same time.
    kv::TxnRequest unless_first;
    unless_first.compare.push_back({.result = kv::CompareResult::kGreater,
                                    .target = kv::CompareTarget::kCreate,
                                    .key = candidates_->begin,
                                    .range_end = candidates_->end,
                                    .number = create_revision_ - 1});
    unless_first.failure.emplace_back(std::move(delete_key));
    txn.success.emplace_back(std::move(unless_first));
  } else {
    txn.success.emplace_back(std::move(delete_key));
  }
  writer().SubmitFollowUp(std::move(txn));
}

}  // namespace synod::api
