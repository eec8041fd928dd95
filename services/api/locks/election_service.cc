#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>

#include "absl/strings/numbers.h"
#include "common/etcd/metadata.h"
#include "etcd/election.pb.h"
#include "etcd/watch.pb.h"
#include "services/api/call/unary_call.h"
#include "services/api/core/error_table.h"
#include "services/api/etcd/etcd_codec.h"
#include "services/api/locks/candidacy.h"
#include "services/api/locks/lock_services.h"

namespace synod::api {
namespace {

absl::Status NotLeaderError() {
  return absl::UnknownError("election: not leader");
}

class CampaignCall final : public UnaryCall<v3electionpb::CampaignRequest,
                                            v3electionpb::CampaignResponse, CandidateCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override { Enqueue(request_.name(), request_.lease(), request_.value()); }
  void OnGranted(kv::Revision) override {
    v3electionpb::LeaderKey& leader = *response_.mutable_leader();
    leader.set_name(request_.name());
    leader.set_key(key());
    leader.set_rev(create_revision());
    leader.set_lease(lease());
    Reply(enqueue_revision());
  }
  // This differs from etcd, where Campaign succeeds even if the session has expired.
  absl::Status SessionExpiredError() const override { return NotLeaderError(); }
};

kv::Operation ToOperation(const v3electionpb::ProclaimRequest& request) {
  const v3electionpb::LeaderKey& leader = request.leader();
  return kv::PutRequest{.key = leader.key(),
                        .value = request.value(),
                        .lease = leader.lease(),
                        .ignore_lease = leader.lease() == 0};
}
kv::Operation ToOperation(const v3electionpb::ResignRequest& request) {
  return kv::DeleteRangeRequest{.key = request.leader().key()};
}

// Handles Proclaim and Resign. They modify the key of the election's leader only if its creation
// revision matches the revision in the request.
template <class Request, class Response>
class LeaderKeyCall final : public UnaryCall<Request, Response, WaitingCall> {
 public:
  using UnaryCall<Request, Response, WaitingCall>::UnaryCall;

 private:
  void Begin() override {
    const v3electionpb::LeaderKey& leader = this->request_.leader();
    if (!this->request_.has_leader()) {
      return this->Fail(absl::UnknownError("\"leader\" field must be provided"));
    }
    if (leader.key().empty()) return this->Fail(ToStatus(kv::Error::kEmptyKey));
    kv::TxnRequest txn = TxnIfCreatedAt(leader.rev(), leader.key(), ToOperation(this->request_));
    if (this->request_.ByteSizeLong() + leader.key().size() > this->options().max_request_bytes) {
      return this->Fail(ToStatus(errors::kRequestTooLarge));
    }
    this->writer().Submit(std::move(txn));
  }
  void OnApplied(kv::Result result) override {
    constexpr bool kRequiresLeadership = std::is_same_v<Request, v3electionpb::ProclaimRequest>;
    if (kRequiresLeadership && !std::get<kv::TxnResponse>(result.response).succeeded) {
      return this->Fail(NotLeaderError());
    }
    this->Reply(result.revision);
  }
};
using ProclaimCall = LeaderKeyCall<v3electionpb::ProclaimRequest, v3electionpb::ProclaimResponse>;
using ResignCall = LeaderKeyCall<v3electionpb::ResignRequest, v3electionpb::ResignResponse>;

class LeaderCall final
    : public UnaryCall<v3electionpb::LeaderRequest, v3electionpb::LeaderResponse, WaitingCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override { reader().Start(/*linearizable=*/true, ReadKind::kRange); }
  kv::RequiredAccess RequiredAccess() const override {
    return CandidateRange(request_.name()).RequiredAccess();
  }
  void Read(const kv::ReadView& view) override {
    CandidateResult leader = FindHolder(view, CandidateRange(request_.name()), reader().limits());
    if (leader.error != kv::Error::kNone) return reader().FailOrRestart(leader.error);
    if (!leader.response.has_value()) return Fail(absl::UnknownError("election: no leader"));
    ToProto(*std::move(leader.response), *response_.mutable_kv());
    Reply(view.revision());
  }
};

// Streams the leader's current value and each subsequent change. Changes are not queued for a slow
// client. Instead, the call remembers the next revision to send.
class ObserveCall final
    : public UnaryCall<v3electionpb::LeaderRequest, v3electionpb::LeaderResponse, WaitingCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override { reader().Start(/*linearizable=*/true, ReadKind::kRange); }
  kv::RequiredAccess RequiredAccess() const override {
    return CandidateRange(request_.name()).RequiredAccess();
  }

  void Read(const kv::ReadView& view) override {
    const kv::Revision revision = RevisionToRead(view);
    CandidateResult leader =
        FindHolder(view, CandidateRange(request_.name()), reader().limits(), revision);
    if (leader.error != kv::Error::kNone) return reader().FailOrRestart(leader.error);
    next_revision_ = revision + 1;
    leader_key_.clear();
    if (!leader.response.has_value()) return WatchLeader();
    leader_key_ = leader.response->key;
    mvccpb::KeyValue kv;
    ToProto(*std::move(leader.response), kv);
    std::string message = EncodeResponse(std::move(kv), revision);
    if (!ReserveResponseMemory(message.size())) return OnResponseDropped();
    SendChunk(std::move(message));
  }

  // A stream that a balancer has resumed starts where it left off, unless that revision has been
  // compacted.
  kv::Revision RevisionToRead(const kv::ReadView& view) const {
    kv::Revision revision = 0;
    const bool can_resume =
        next_revision_ == 0 && absl::SimpleAtoi(Metadata(etcd::kResumeRevisionKey), &revision) &&
        revision > 0 && revision >= view.compact_revision() && revision <= view.revision();
    return can_resume ? revision : view.revision();
  }

  // Watches the leader's key. If there is no leader, waits for the first candidate.
  void WatchLeader() {
    if (!leader_key_.empty())
      return AwaitChange({{.key = leader_key_, .start_revision = next_revision_}});
    const CandidateRange candidates(request_.name());
    AwaitChange({{.key = candidates.begin,
                  .range_end = candidates.end,
                  .start_revision = next_revision_,
                  .include_deletes = false}});
  }

  void OnChanged(const std::string& events) override {
    if (!reader().CheckAccess(*backend().View())) return;
    etcdserverpb::WatchResponse changes;
    const bool has_events = changes.ParseFromString(events) && !changes.events().empty();
    must_reread_leader_ = !has_events;
    std::string messages;
    for (mvccpb::Event& event : *changes.mutable_events()) {
      must_reread_leader_ = event.type() == mvccpb::Event::DELETE;
      if (must_reread_leader_) break;
      const kv::Revision revision = event.kv().mod_revision();
      const bool is_new_leader = leader_key_.empty();
      if (is_new_leader) leader_key_ = event.kv().key();
      next_revision_ = revision + 1;
      messages += EncodeResponse(std::move(*event.mutable_kv()), revision);
      if (is_new_leader) break;  // The remaining events may belong to other candidates.
    }
    if (messages.empty()) return OnChunkSent();
    if (!ReserveResponseMemory(messages.size())) return Fail(ToStatus(group::Failure::kOverloaded));
    SendChunk(std::move(messages));
  }

  std::string EncodeResponse(mvccpb::KeyValue kv, kv::Revision revision) {
    v3electionpb::LeaderResponse response;
    FillHeader(revision, response.mutable_header());
    *response.mutable_kv() = std::move(kv);
    return GrpcFrame(response);
  }

  void OnChunkSent() override {
    if (!std::exchange(must_reread_leader_, false)) return WatchLeader();
    reader().Start(/*linearizable=*/false, ReadKind::kRange);
  }

  std::string leader_key_;           // The leader's key. Empty if there is no leader.
  kv::Revision next_revision_ = 0;   // First revision that has not been sent to the client.
  bool must_reread_leader_ = false;  // Set if the leader key was deleted or events were lost.
};

}  // namespace

void RegisterElectionService(const CallRegistry& calls, WatchService* watch_service) {
  using enum Method;
  calls.Add<CampaignCall>(kCampaign, watch_service);
  calls.Add<ProclaimCall>(kProclaim, watch_service);
  calls.Add<LeaderCall>(kLeader, watch_service);
  calls.Add<ObserveCall>(kObserve, watch_service);
  calls.Add<ResignCall>(kResign, watch_service);
}

}  // namespace synod::api
