#include "services/peers/join_server.h"

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/strings/str_join.h"
#include "common/grpc/message_reader.h"
#include "common/log/audit_record.h"
#include "common/net/task_scope.h"
#include "services/peers/codec/member_codec.h"
#include "services/peers/hello.h"
#include "services/peers/peer_connection.h"

namespace synod::peers {
namespace {

// Shorter than kHandshakeTimeout, after which the server closes the caller's connection.
constexpr absl::Duration kAutoJoinChangeTimeout = absl::Seconds(2);

absl::Status JoinRejectionError(cluster::MemberRejection rejection) {
  using enum cluster::MemberRejection;
  switch (rejection) {
    case kNotFound:
      return absl::AbortedError("the membership has changed since the node discovered it");
    case kPeerUrlExists:
      return absl::AlreadyExistsError(
          "another member has the same peer URL; correct --initial-advertise-peer-urls or "
          "remove that member");
    case kPredecessorAlive:
      return absl::AlreadyExistsError(
          "a member with the same name is running or was running recently; stop or remove that "
          "member, or change --name");
    case kTooManyNonVoting:
      return absl::ResourceExhaustedError(
          "the cluster has too many non-voting members; raise --max-learners on the voters to add "
          "a read replica, or wait for the other joining members to be promoted");
    default:
      return absl::UnavailableError("too few voters are connected to change the membership safely");
  }
}

absl::Status AutoJoinStatus(const cluster::MemberOutcome& outcome) {
  if (outcome.failure == group::Failure::kOverloaded) {
    return absl::ResourceExhaustedError("too many membership changes are in progress");
  }
  if (outcome.failure == group::Failure::kNoLeader) {
    return absl::UnavailableError(
        "no leader has accepted the request; start a majority of the voters, or run `synodctl "
        "recover` if their data is lost");
  }
  if (outcome.failure != group::Failure::kNone) {
    return absl::UnavailableError(
        "the leader has not completed the request; it may have failed, or it may run an older "
        "release that does not support automatic joins");
  }
  if (outcome.rejection == cluster::MemberRejection::kNone) return absl::OkStatus();
  return JoinRejectionError(outcome.rejection);
}

// Completes `record` and writes it to `logger`, which may be null.
void AuditJoin(Logger* logger, AuditRecord record, const absl::Status& status, bool is_unknown) {
  record.outcome = is_unknown ? AuditOutcome::kUnknown : AuditOutcomeOf(status);
  record.error = std::string(status.message());
  if (logger != nullptr) logger->Audit(record);
}

// Receives a request and checks that the caller runs a compatible release.
template <class Request>
class PreHandshakeCall : public GrpcCall {
 public:
  PreHandshakeCall(const GrpcCallArgs& args, const PeerTransportOptions& options)
      : GrpcCall(args), options_(options) {}

 protected:
  // Must lead to a call to Reply().
  virtual void Serve(const Request& request) = 0;

  // Ends the call, unless it has already been canceled.
  void Reply(const absl::Status& status, std::string frame = {}) {
    if (!std::exchange(replied_, true)) Finish(status, {}, std::move(frame));
  }

  const PeerTransportOptions& options() const { return options_; }

 private:
  void OnMessage(absl::string_view bytes) final {
    is_request_valid_ = request_.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  }
  void OnCancel() final { Reply(absl::CancelledError()); }

  void OnHalfClose() final {
    if (!is_request_valid_) {
      return Reply(absl::InvalidArgumentError("the request cannot be parsed"));
    }
    absl::Status status = CheckProtocolVersion(options_, request_.protocol_version());
    status.Update(CheckClusterVersion(options_, request_.max_cluster_version()));
    status.ok() ? Serve(request_) : Reply(status);
  }

  const PeerTransportOptions& options_;
  Request request_;
  bool is_request_valid_ = false;
  bool replied_ = false;
};

// Sets the fields that JoinResponse and DiscoverResponse have in common.
template <class Result, class Response>
void EncodeClusterFields(const Result& result, Response& response) {
  response.set_cluster_id(result.cluster.value());
  response.set_cluster_uuid(result.cluster_uuid.ToString());
  response.set_configuration_version(result.configuration_version);
  for (const cluster::Member& member : result.members) {
    EncodeMember(member, *response.add_members());
  }
}

class JoinServerCall final : public PreHandshakeCall<paxos::v1::JoinRequest> {
 public:
  using PreHandshakeCall::PreHandshakeCall;

 private:
  void Serve(const paxos::v1::JoinRequest& request) override {
    const auto result = options().join({request.peer_urls().begin(), request.peer_urls().end()});
    if (!result.ok()) return Reply(result.status());
    paxos::v1::JoinResponse response;
    EncodeClusterFields(*result, response);
    response.set_member_id(result->member.value());
    Reply(absl::OkStatus(), GrpcFrame(response));
  }
};

class DiscoverServerCall final : public PreHandshakeCall<paxos::v1::JoinRequest> {
 public:
  using PreHandshakeCall::PreHandshakeCall;

 private:
  void Serve(const paxos::v1::JoinRequest& request) override {
    const auto result =
        options().discover({request.peer_urls().begin(), request.peer_urls().end()});
    if (!result.ok()) return Reply(result.status());
    paxos::v1::DiscoverResponse response;
    EncodeClusterFields(*result, response);
    response.set_member_id(result->seed.value());
    response.set_knows_caller(result->knows_caller);
    Reply(absl::OkStatus(), GrpcFrame(response));
  }
};

class AutoJoinServerCall final : public PreHandshakeCall<paxos::v1::AutoJoinRequest> {
 public:
  AutoJoinServerCall(const GrpcCallArgs& args, const PeerTransportOptions& transport_options)
      : PreHandshakeCall(args, transport_options),
        record_{.action = "AutoJoin",
                .certificate = args.connection->session().PeerName(),
                .client = args.connection->host()},
        scope_(&args.connection->loop()) {}

 private:
  void Serve(const paxos::v1::AutoJoinRequest& request) override {
    auto member = DecodeJoinMember(request.member());
    if (!member.ok()) return Reject(member.status());
    record_.details = {{"member", member->name},
                       {"member_id", HexId(member->id)},
                       {"peer_urls", absl::StrJoin(member->peer_urls, ",")},
                       {"learner", member->non_voting ? "true" : "false"},
                       {"replaced_id", member->replaced_id ? HexId(member->replaced_id) : ""}};
    const std::optional<ClusterUuid> uuid = ClusterUuid::Parse(request.cluster_uuid());
    if (!uuid || !*uuid) return Reject(absl::InvalidArgumentError("the cluster UUID is invalid"));
    // The change may outlive the call and the transport.
    const auto done = [this, poster = scope_.poster(), logger = options().logger,
                       record = record_](const cluster::MemberOutcome& outcome) {
      const absl::Status status = AutoJoinStatus(outcome);
      AuditJoin(logger, record, status, IsOutcomeUnknown(outcome.failure));
      poster.Post([this, status] {
        Reply(status, status.ok() ? GrpcFrame(paxos::v1::AutoJoinResponse()) : "");
      });
    };
    const absl::Status started =
        options().auto_join(*std::move(member), *uuid, kAutoJoinChangeTimeout, done);
    if (!started.ok()) Reject(started);
  }

  void Reject(const absl::Status& status) {
    AuditJoin(options().logger, record_, status, /*is_unknown=*/false);
    Reply(status);
  }

  AuditRecord record_;
  TaskScope scope_;
};

}  // namespace

void RegisterJoinMethods(const PeerTransportOptions& options, GrpcMethods& methods) {
  methods[kJoinPath] = [&options](const GrpcCallArgs& args) {
    return std::make_unique<JoinServerCall>(args, options);
  };
  methods[kDiscoverPath] = [&options](const GrpcCallArgs& args) {
    return std::make_unique<DiscoverServerCall>(args, options);
  };
  methods[kAutoJoinPath] = [&options](const GrpcCallArgs& args) {
    return std::make_unique<AutoJoinServerCall>(args, options);
  };
}

}  // namespace synod::peers
