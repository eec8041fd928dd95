#include <algorithm>
#include <deque>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "common/random.h"
#include "etcd/lease.pb.h"
#include "services/api/error_table.h"
#include "services/api/etcd_services.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

class LeaseGrantCall final : public UnaryCall<pb::LeaseGrantRequest, pb::LeaseGrantResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    if (const absl::Status status = Admit(); !status.ok()) return Fail(status);
    if (request_.ttl() > kv::kMaxLeaseTtl) return Fail(ToStatus(kv::Error::kLeaseTtlTooLarge));
    kv::LeaseGrantRequest grant{.id = request_.id(),
                                .ttl = std::max(request_.ttl(), options().min_lease_ttl),
                                .generated_id = request_.id() == 0};
    constexpr uint64_t kPositive = std::numeric_limits<int64_t>::max();
    while (grant.id == 0) grant.id = static_cast<int64_t>(RandomNumber() & kPositive);
    Propose(grant);
  }

 private:
  void Written(kv::Result result) override {
    const auto& granted = std::get<kv::LeaseGrantResponse>(result.response);
    response_.set_id(granted.id);
    response_.set_ttl(granted.ttl);
    Reply(result.revision);
  }
};

class LeaseRevokeCall final : public UnaryCall<pb::LeaseRevokeRequest, pb::LeaseRevokeResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    if (const absl::Status status = Admit(); !status.ok()) return Fail(status);
    Propose(kv::LeaseRevokeRequest{request_.id()});
  }

 private:
  void Written(kv::Result result) override {
    if (std::get<kv::LeaseRevokeResponse>(result.response).more) {
      return ProposeInTurn(kv::LeaseRevokeRequest{request_.id()});
    }
    Reply(result.revision);
  }
};

class LeaseTimeToLiveCall final
    : public UnaryCall<pb::LeaseTimeToLiveRequest, pb::LeaseTimeToLiveResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    if (const absl::Status status = Admit(); !status.ok()) return Fail(status);
    BeginRead(/*linearizable=*/true, request_.keys() ? ReadKind::kRange : ReadKind::kPoint);
  }

 private:
  // The state knows what was granted and the keys, the leader how long is left.
  void Read(const kv::ReadView& view) override {
    response_.Clear();
    response_.set_id(request_.id());
    const auto lease = view.FindLease(request_.id());
    if (lease.error != kv::Error::kNone) return FailRead(lease.error);
    if (!lease.response.has_value()) return ReplyWithoutLease(view.revision());
    response_.set_grantedttl(lease.response->ttl);
    if (request_.keys()) {
      auto keys = view.KeysOfLease(request_.id(), {[this] { return GivenUp(); }, answer_bytes()});
      if (keys.error != kv::Error::kNone) return FailRead(keys.error);
      for (std::string& key : keys.response) response_.add_keys(std::move(key));
    }
    backend().AskAboutLease({request_.id(), /*renew=*/false}, Deadline(),
                            [this, revision = view.revision()](const group::LeaseOutcome& outcome) {
                              if (outcome.failure != group::Failure::kNone)
                                return Fail(Explain(outcome.failure));
                              if (outcome.answer.kind == group::LeaseAnswer::Kind::kNoLease) {
                                return ReplyWithoutLease(revision);
                              }
                              response_.set_ttl(outcome.answer.seconds);
                              Reply(revision);
                            });
  }

  kv::Access Needs() const override {
    return kv::AccessOf(kv::ShowLease{request_.id(), request_.keys()});
  }

  void ReplyWithoutLease(kv::Revision revision) {
    response_.Clear();
    response_.set_id(request_.id());
    response_.set_ttl(-1);
    Reply(revision);
  }
};

// Linearizable, where etcd's member says what it knows itself: a lease that was granted is there.
class LeaseLeasesCall final : public UnaryCall<pb::LeaseLeasesRequest, pb::LeaseLeasesResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    if (const absl::Status status = Admit(); !status.ok()) return Fail(status);
    BeginRead(/*linearizable=*/true, ReadKind::kRange);
  }

 private:
  void Read(const kv::ReadView& view) override {
    const auto leases = view.Leases(0, std::numeric_limits<size_t>::max());
    if (leases.error != kv::Error::kNone) return FailRead(leases.error);
    for (const kv::Lease& lease : leases.response) response_.add_leases()->set_id(lease.id);
    Reply(view.revision());
  }
  kv::Access Needs() const override { return kv::AccessOf(kv::ShowLeases()); }
};

// Renewals as they come, answered in their order as in etcd, but all asked for at once: a client
// that keeps ten thousand leases alive sends as many together.
//
// It lives on its event loop, where answers are taken over; it ends when none is outstanding.
class LeaseKeepAliveCall final : public GrpcCall {
 public:
  LeaseKeepAliveCall(const LoopEnvironment& environment, const GrpcStart& start)
      : GrpcCall(start),
        server_(environment.server),
        loop_(start.connection->loop()),
        certificate_name_(server_.CertificateName(start)) {}

 private:
  // Beyond either the stream ends: its client asks faster than it takes the answers.
  static constexpr size_t kMostWaiting = 64 << 10;
  static constexpr size_t kMostUnsent = 4 << 20;

  struct Renewal {
    pb::LeaseKeepAliveResponse response;
    bool answered = false;
  };

  void OnStart() override {
    if (Metadata("hasleader") == "true" && !server_.backend->Status().leader) {
      End(ToStatus(group::Failure::kNoLeader));
    }
  }

  void OnMessage(absl::string_view bytes) override {
    if (end_.has_value()) return;
    pb::LeaseKeepAliveRequest request;
    if (!request.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
      return End(absl::InvalidArgumentError("synod: the request cannot be parsed"));
    }
    if (renewals_.size() >= kMostWaiting || unsent() >= kMostUnsent) {
      return End(ToStatus(group::Failure::kOverloaded));
    }
    Renewal& renewal = renewals_.emplace_back();
    renewal.response.set_id(request.id());
    // Before the renewal, as in etcd: at the revision that the client is told the lease was there.
    const std::shared_ptr<const kv::ReadView> view = server_.backend->View();
    FillHeader(server_, view->revision(), renewal.response.mutable_header());
    ++outstanding_;
    const uint64_t number = first_ + renewals_.size() - 1;
    view->rights().enabled() ? Check(number, request.id(), /*caught_up=*/false)
                             : Renew(number, request.id());
  }

  absl::Duration Deadline() const {
    return server_.backend->Now() + server_.options.request_timeout;
  }

  // Renews the lease if the client may write all its keys. They are looked at here, on the loop:
  // few leases have many.
  void Check(uint64_t number, int64_t id, bool caught_up) {
    const absl::Status refusal = FindRefusal(
        {Metadata("token"), Metadata("authorization"), certificate_name_}, *server_.tokens,
        kv::AccessOf(kv::RenewLease{id}), *server_.backend->View(), [this] { return cancelled(); });
    if (refusal.ok()) return Renew(number, id);
    if (caught_up) {
      --outstanding_;
      return End(refusal);
    }
    server_.backend->AwaitReadable(Deadline(), [this, number, id](group::Failure) {
      loop_.Post([this, number, id] { Check(number, id, /*caught_up=*/true); });
    });
  }

  void Renew(uint64_t number, int64_t id) {
    server_.backend->AskAboutLease(
        {id, /*renew=*/true}, Deadline(), [this, number](const group::LeaseOutcome& outcome) {
          loop_.Post([this, number, outcome] { OnAnswer(number, outcome); });
        });
  }

  void OnAnswer(uint64_t number, const group::LeaseOutcome& outcome) {
    --outstanding_;
    if (outcome.failure == group::Failure::kNone) {
      Renewal& renewal = renewals_[number - first_];
      renewal.response.set_ttl(outcome.answer.seconds);  // zero without a lease
      renewal.answered = true;
      SendAnswers();
    } else {
      SetEnd(ToStatus(outcome.failure));
    }
    FinishWhenDone();
  }

  void SendAnswers() {
    std::string answers;
    for (; !renewals_.empty() && renewals_.front().answered; ++first_) {
      answers += GrpcFrame(renewals_.front().response);
      renewals_.pop_front();
    }
    if (!answers.empty()) Send(std::move(answers));
  }

  void OnHalfClose() override { End(absl::OkStatus()); }
  void OnDrain() override { End(ToStatus(group::Failure::kStopped)); }
  void OnCancel() override { End(absl::CancelledError()); }

  // Takes no more requests, and ends when the last one is answered.
  void End(const absl::Status& status) {
    SetEnd(status);
    FinishWhenDone();
  }

  void SetEnd(const absl::Status& status) {
    if (!end_.has_value() || end_->ok()) end_ = status;
  }

  void FinishWhenDone() {
    if (end_.has_value() && outstanding_ == 0 && !std::exchange(finished_, true)) Finish(*end_);
  }

  CallEnvironment& server_;
  EventLoop& loop_;
  const std::string certificate_name_;
  std::deque<Renewal> renewals_;  // whose answers have not been sent
  uint64_t first_ = 0;            // the number of the first of them
  size_t outstanding_ = 0;        // answers of the backend
  std::optional<absl::Status> end_;
  bool finished_ = false;
};

}  // namespace

void ServeLease(const LoopEnvironment& environment, GrpcMethods& methods) {
  Serve<LeaseGrantCall>(environment, Method::kLeaseGrant, methods);
  Serve<LeaseRevokeCall>(environment, Method::kLeaseRevoke, methods);
  Serve<LeaseTimeToLiveCall>(environment, Method::kLeaseTimeToLive, methods);
  Serve<LeaseLeasesCall>(environment, Method::kLeaseLeases, methods);
  methods["/etcdserverpb.Lease/LeaseKeepAlive"] = [&environment](const GrpcStart& start) {
    return std::make_unique<LeaseKeepAliveCall>(environment, start);
  };
}

}  // namespace synod::api
