#include "balancer/cluster/switch/switch_stage.h"

#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "balancer/cluster/stages/cluster_stage.h"
#include "balancer/cluster/streams/resumable_stream.h"
#include "balancer/proxy/client_state.h"
#include "common/base/escaping.h"
#include "common/etcd/errors.h"
#include "common/etcd/metadata.h"
#include "common/etcd/queue_entry.h"
#include "common/grpc/message_reader.h"
#include "etcd/cluster.pb.h"
#include "etcd/lock.pb.h"

namespace synod::balancer {
namespace {

// Even with --retry-max-wait=0, a call outlasts a switch.
constexpr absl::Duration kMinSwitchWait = absl::Seconds(5);
// etcd ignores the request while any watcher of the stream is behind, or starts in the future.
constexpr absl::Duration kCheckpointInterval = absl::Seconds(5);
// After this time, the watchers continue from their earlier positions, unless those are compacted.
constexpr absl::Duration kMaxLastCheckpointDelay = absl::Seconds(1);

// Returns false unless `frame` is one uncompressed message with gRPC framing.
bool ParseUnaryMessage(absl::string_view frame, google::protobuf::MessageLite& message) {
  return frame.size() >= kGrpcPrefixBytes && frame.front() == '\0' &&
         message.ParseFromString(std::string(frame.substr(kGrpcPrefixBytes)));
}

}  // namespace

// Only etcd can check the token of a MemberList call. The fence does not stop changes of users, so
// they would be lost; the standby rejects them.
bool PassesThroughToEtcd(const etcd::MethodInfo& method, const HeaderList& headers) {
  const bool has_token =
      !FindClientMetadata(headers, etcd::kTokenKey).empty() || headers.Has(etcd::kAuthorizationKey);
  if (absl::StartsWith(method.path, "/etcdserverpb.Cluster/") &&
      !(method.method == etcd::Method::kMemberList && has_token))
    return false;
  if (absl::StartsWith(method.path, "/etcdserverpb.Auth/") &&
      method.kind != etcd::MethodKind::kRead)
    return false;
  return (absl::StartsWith(method.path, "/etcdserverpb.") ||
          absl::StartsWith(method.path, "/v3")) &&
         FindClientMetadata(headers, etcd::kShardKey).empty();
}

EtcdLeg::EtcdLeg(SwitchTracker* tracker, BackendCall* call, Client* client)
    : tracker_(*tracker),
      call_(*call),
      client_(*client),
      owner_(call->owner()),
      method_(call->method()->method),
      is_stream_(ResumableStream::Supports(method_)),
      is_candidate_(method_ == etcd::Method::kLock || method_ == etcd::Method::kCampaign),
      is_administrative_(call->method()->kind == etcd::MethodKind::kMemberLocal ||
                         method_ == etcd::Method::kAlarm || method_ == etcd::Method::kAuthenticate),
      is_idempotent_in_synod_(call->retry_state().rules().idempotent),
      start_time_(tracker->Now()) {}

void EtcdLeg::Start() {
  tracker_.Add(this);
  call_.set_owner(this);
  call_.retry_state().set_idempotent(etcd::IsIdempotent(call_.method(), /*has_request_id=*/false));
  // With this header, etcd does not take the balancer's certificate for the client's identity.
  call_.request_headers().SetOrAdd(kGatewayHeader, "*/*");
  call_.EnterContext(tracker_.etcd());
  start_time_ <= usable_until() ? Send() : tracker_.Await(this);
}

void EtcdLeg::Hold() {
  state_ = State::kHeld;
  hold_time_ = tracker_.Now();
}

void EtcdLeg::Send() {
  tracker_.StopWaiting(this);
  const bool is_write = is_candidate_ || call_.method()->kind == etcd::MethodKind::kWrite;
  if (is_write && !is_administrative_ && tracker_.outlook().holds_writes) return Hold();
  state_ = State::kSent;
  call_.retry_state().ResetLimits(tracker_.Now());
  call_.Start();
}

void EtcdLeg::OnSwitchProgress() {
  if (client_.HasEnded()) return Abandon();
  ReadQueueKey();
  if (tracker_.has_switched()) {
    if (!AwaitLastCheckpoint()) MoveToSynod();
    return;
  }
  if (state_ == State::kSent) return is_candidate_ ? ContinueCandidate() : ContinueStream();

  if (HasWaitedTooLong(start_time_) || tracker_.Now() >= call_.retry_state().last_useful_time() ||
      (tracker_.outlook().conflict && !is_administrative_))
    return call_.Fail({.reason = tracker_.DescribeUncertainty()});
  if (state_ == State::kWaiting ? start_time_ <= usable_until()
                                : hold_time_ <= tracker_.outlook().writable_time)
    Send();
}

// An operator must be able to examine and disarm an etcd that has an alarm or no quorum.
MonotonicTime EtcdLeg::usable_until() const {
  const SwitchOutlook& outlook = tracker_.outlook();
  return is_administrative_ ? std::max(outlook.current_until, outlook.uncommitted_time)
                            : outlook.current_until;
}

// A candidate would wait forever in an etcd from which a standby has taken over.
void EtcdLeg::ContinueCandidate() {
  const SwitchOutlook& outlook = tracker_.outlook();
  if (outlook.conflict ||
      (outlook.is_fenced &&
       HasWaitedTooLong(std::max(outlook.current_until, outlook.uncommitted_time))))
    call_.Fail({.reason = tracker_.DescribeUncertainty()});
}

void EtcdLeg::OnRequestSent() {
  ReadQueueKey();
  owner_.OnRequestSent();
}

void EtcdLeg::ReadQueueKey() {
  if (!is_candidate_ || queue_key_ || !call_.request_body().ended()) return;
  queue_key_.emplace();
  if (!call_.request_body().can_rewind()) return;
  OutgoingBody body = call_.request_body();
  body.Rewind();
  // A CampaignRequest begins with the same fields. Without a lease, etcd grants one of its own.
  v3lockpb::LockRequest request;
  if (!ParseUnaryMessage(body.unsent_bytes(), request) || request.lease() == 0) return;
  const auto lease = static_cast<uint64_t>(request.lease());
  queue_key_ = request.lease() > 0 ? absl::StrCat(request.name(), "/", absl::Hex(lease))
                                   : absl::StrCat(request.name(), "/-", absl::Hex(-lease));
}

void EtcdLeg::ContinueStream() {
  if (!is_stream_) return;
  if (!held_renewals_.empty() && held_renewals_.front().first <= usable_until())
    return ReleaseRenewals();
  // Otherwise, a watcher on a fenced etcd would miss Synod's events without noticing.
  if (tracker_.outlook().conflict || HasWaitedTooLong(usable_until()))
    return call_.Fail({.reason = tracker_.DescribeUncertainty()});
  if (!tracker_.IsSwitching() && tracker_.Now() < checkpoint_time_ + kCheckpointInterval) return;
  checkpoint_time_ = tracker_.Now();
  client_.RequestCheckpoint();
}

bool EtcdLeg::HasWaitedTooLong(MonotonicTime since) const {
  const absl::Duration limit = std::max(tracker_.synod().worker.options.max_wait, kMinSwitchWait);
  return tracker_.Now() >= since + limit;
}

bool EtcdLeg::AwaitLastCheckpoint() {
  if (!is_stream_ || state_ != State::kSent || !call_.is_open()) return false;
  if (!last_checkpoint_deadline_) {
    last_checkpoint_deadline_ = tracker_.Now() + kMaxLastCheckpointDelay;
    client_.RequestLastCheckpoint(tracker_.outlook().revision);
    tracker_.Await(this);
  }
  return client_.AwaitsLastCheckpoint() && tracker_.Now() < *last_checkpoint_deadline_;
}

void EtcdLeg::MoveToSynod() {
  if (state_ == State::kSent && is_candidate_) {
    if (call_.is_open() && (queue_key_.value_or("").empty() || !owner_.CanRetry())) {
      return call_.Fail({.reason = "Synod has taken over from etcd, and a call without a lease, or "
                                   "with a compressed or large request, cannot keep its place",
                         .advice = "repeat the call"});
    }
    if (!owner_.CanRetry()) return;
    if (call_.is_open()) call_.request_headers().SetOrAdd(etcd::kAlreadyQueuedKey, "1");
    call_.Cancel(CallResult::kCancelled);
  } else if (state_ == State::kSent) {
    // Only etcd's response tells whether a write came before the fence.
    const bool is_repeatable = is_stream_ || call_.retry_state().rules().idempotent;
    if (call_.is_open() && !is_repeatable) return;
    if (!owner_.CanRetry()) {
      if (is_stream_)
        call_.Fail({.reason = "Synod has taken over from etcd", .advice = "reopen the stream"});
      return;
    }
    if (call_.is_open()) call_.retry_state().OnMoved(call_.route(), /*is_sent=*/true);
    call_.Cancel(CallResult::kCancelled);
  }

  const bool needs_restart = state_ == State::kSent;
  Finish();
  if (needs_restart) PrepareRetry();
  call_.set_owner(&owner_);
  call_.retry_state().set_idempotent(is_idempotent_in_synod_);
  call_.request_headers().RemoveIf([](absl::string_view name) { return name == kGatewayHeader; });
  call_.EnterContext(tracker_.synod());
  client_.StartInSynod();
}

// A fenced etcd cannot delete the key of a candidate, which would then block the queue.
void EtcdLeg::Abandon() {
  if (state_ == State::kSent && tracker_.IsSwitching() && !queue_key_.value_or("").empty())
    tracker_.WithdrawAfterSwitch(*queue_key_);
  Finish();
}

void EtcdLeg::Finish() {
  state_ = State::kDone;
  tracker_.Remove(this);
}

// --- etcd's response -----------------------------------------------------------------------------

void EtcdLeg::PrepareRetry() {
  held_headers_.reset();
  member_list_.clear();
  held_renewals_.clear();
  held_trailers_.reset();
  owner_.PrepareRetry();
}

// Outside a switch, these errors come from alarms of etcd's own, and the client must see them.
bool EtcdLeg::InterceptFence(const HeaderList& response) {
  const std::string message = PercentDecode(response.Get("grpc-message"));
  if (message != MessageOf(etcd::Error::kCorrupt) && message != MessageOf(etcd::Error::kNoSpace))
    return false;
  if (!tracker_.IsSwitching() && !tracker_.has_switched()) return false;

  if (!owner_.CanRetry()) {
    call_.Fail({.reason = "etcd is fenced for a switch to Synod"});
    return true;
  }
  call_.Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
  PrepareRetry();
  Hold();
  if (tracker_.has_switched()) MoveToSynod();
  return true;
}

void EtcdLeg::ReleaseHeaders() {
  if (held_headers_)
    owner_.OnResponseHeaders(*std::exchange(held_headers_, std::nullopt), /*end_stream=*/false);
}

void EtcdLeg::ReleaseRenewals() {
  std::string bytes;
  std::erase_if(held_renewals_, [&](const auto& renewal) {
    const bool is_proven = renewal.first <= usable_until();
    if (is_proven) bytes += renewal.second;
    return is_proven;
  });
  owner_.OnResponseData(bytes);
  if (!held_renewals_.empty()) return;

  tracker_.StopWaiting(this);
  if (!held_trailers_) return;
  OnResponseEnd(*std::exchange(held_trailers_, std::nullopt));
  OnBackendDone(/*failure=*/nullptr);
}

void EtcdLeg::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  if (end_stream) {
    if (InterceptFence(headers)) return;
    Finish();
  } else if (!is_stream_) {
    held_headers_ = std::move(headers);
    return;
  }
  owner_.OnResponseHeaders(std::move(headers), end_stream);
}

// Clients that follow the member list must find the balancer there, and nothing else. As in the
// list of a node, only one member has its URLs.
bool EtcdLeg::ReleaseMemberList() {
  etcdserverpb::MemberListResponse list;
  if (!ParseUnaryMessage(std::exchange(member_list_, {}), list)) {
    call_.Fail({.reason = "cannot read etcd's member list", .advice = "do not compress the call"});
    return false;
  }
  const std::vector<std::string> urls =
      absl::StrSplit(call_.request_headers().Get(etcd::kClientUrlsKey), ',', absl::SkipEmpty());
  for (etcdserverpb::Member& member : *list.mutable_members()) {
    member.clear_clienturls();
    if (member.id() == list.header().member_id())
      member.mutable_clienturls()->Assign(urls.begin(), urls.end());
  }
  ReleaseHeaders();
  owner_.OnResponseData(GrpcFrame(list));
  return true;
}

void EtcdLeg::OnResponseData(absl::string_view bytes) {
  if (method_ == etcd::Method::kMemberList) return absl::StrAppend(&member_list_, bytes);
  ReleaseHeaders();
  // Synod restarts each lease at the commit, which covers only the renewals that were sent earlier.
  if (method_ != etcd::Method::kLeaseKeepAlive ||
      (held_renewals_.empty() && tracker_.Now() <= usable_until()))
    return owner_.OnResponseData(bytes);
  held_renewals_.emplace_back(tracker_.Now(), bytes);
  tracker_.Await(this);
}

void EtcdLeg::OnResponseEnd(HeaderList&& trailers) {
  if (InterceptFence(trailers)) return;
  if (!held_renewals_.empty()) {
    call_.Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
    held_trailers_ = std::move(trailers);
    return;
  }
  if (!member_list_.empty() && !ReleaseMemberList()) return;
  Finish();
  ReleaseHeaders();
  owner_.OnResponseEnd(std::move(trailers));
}

void EtcdLeg::OnBackendDone(const CallFailure* failure) {
  Finish();
  owner_.OnBackendDone(failure);
}

}  // namespace synod::balancer
