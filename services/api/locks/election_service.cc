#include <optional>
#include <string>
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
  void Start() override { Enqueue(request_.name(), request_.lease(), request_.value()); }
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

// Base class for Proclaim and Resign calls. They modify the key of the election's leader only if
// its creation revision matches the revision in the request.
template <class Request, class Response>
class LeaderKeyCall : public UnaryCall<Request, Response, WaitingCall> {
 public:
  using UnaryCall<Request, Response, WaitingCall>::UnaryCall;

 private:
  virtual kv::Operation BuildOperation() const = 0;
  virtual bool fails_if_not_leader() const = 0;

  void Start() final {
    const v3electionpb::LeaderKey& leader = this->request_.leader();
    if (!this->request_.has_leader()) {
      return this->Fail(absl::UnknownError("\"leader\" field must be provided"));
    }
    if (leader.key().empty()) return this->Fail(ToStatus(kv::Error::kEmptyKey));
    kv::TxnRequest txn = TxnIfCreatedAt(leader.rev(), leader.key(), BuildOperation());
    if (this->request_.ByteSizeLong() + leader.key().size() > this->options().max_request_bytes) {
      return this->Fail(ToStatus(errors::kRequestTooLarge));
    }
    this->Propose(std::move(txn));
  }
  void OnApplied(kv::Result result) final {
    if (fails_if_not_leader() && !std::get<kv::TxnResponse>(result.response).succeeded) {
      return this->Fail(NotLeaderError());
    }
    this->Reply(result.revision);
  }
};

class ProclaimCall final
    : public LeaderKeyCall<v3electionpb::ProclaimRequest, v3electionpb::ProclaimResponse> {
 public:
  using LeaderKeyCall::LeaderKeyCall;

 private:
  kv::Operation BuildOperation() const override {
    const v3electionpb::LeaderKey& leader = request_.leader();
    return kv::PutRequest{.key = leader.key(),
                          .value = request_.value(),
                          .lease = leader.lease(),
                          .ignore_lease = leader.lease() == 0};
  }
  bool fails_if_not_leader() const override { return true; }
};

class ResignCall final
    : public LeaderKeyCall<v3electionpb::ResignRequest, v3electionpb::ResignResponse> {
 public:
  using LeaderKeyCall::LeaderKeyCall;

 private:
  kv::Operation BuildOperation() const override {
    return kv::DeleteRangeRequest{.key = request_.leader().key()};
  }
  bool fails_if_not_leader() const override { return false; }
};

class LeaderCall final
    : public UnaryCall<v3electionpb::LeaderRequest, v3electionpb::LeaderResponse, WaitingCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Start() override { BeginRead(/*linearizable=*/true, ReadKind::kRange); }
  kv::RequiredAccess RequiredAccess() const override {
    return CandidateRange(request_.name()).RequiredAccess();
  }
  void Read(const kv::ReadView& view) override {
    const auto is_cancelled = [this] { return IsReadCancelled(); };
    CandidateResult leader =
        FindHolder(view, CandidateRange(request_.name()), {is_cancelled, max_response_bytes()});
    if (leader.error != kv::Error::kNone) return FailRead(leader.error);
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
  void Start() override { BeginRead(/*linearizable=*/true, ReadKind::kRange); }
  kv::RequiredAccess RequiredAccess() const override {
    return CandidateRange(request_.name()).RequiredAccess();
  }

  void Read(const kv::ReadView& view) override {
    const auto is_cancelled = [this] { return IsReadCancelled(); };
    const kv::Revision revision = RevisionToRead(view);
    CandidateResult leader = FindHolder(view, CandidateRange(request_.name()),
                                        {is_cancelled, max_response_bytes()}, revision);
    if (leader.error != kv::Error::kNone) return FailRead(leader.error);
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
    if (!CheckAccess(*backend().View())) return;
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
    BeginRead(/*linearizable=*/false, ReadKind::kRange);
  }

  std::string leader_key_;           // The leader's key. Empty if there is no leader.
  kv::Revision next_revision_ = 0;   // First revision that has not been sent to the client.
  bool must_reread_leader_ = false;  // Set if the leader key was deleted or events were lost.
};

}  // namespace

void RegisterElectionService(const LoopEnvironment& environment, WatchService* watch_service,
                             GrpcMethods& methods) {
  RegisterCall<CampaignCall>(environment, Method::kCampaign, methods, watch_service);
  RegisterCall<ProclaimCall>(environment, Method::kProclaim, methods, watch_service);
  RegisterCall<LeaderCall>(environment, Method::kLeader, methods, watch_service);
  RegisterCall<ObserveCall>(environment, Method::kObserve, methods, watch_service);
  RegisterCall<ResignCall>(environment, Method::kResign, methods, watch_service);
}

}  // namespace synod::api
