#include "services/replication/peers/peer_server.h"

#include <array>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/status_macros.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/service.h"
#include "common/log/audit_record.h"
#include "common/net/task_scope.h"
#include "services/replication/peers/codec/member_codec.h"
#include "services/replication/peers/hello.h"

namespace synod::peers {
namespace {

// Serves the RPCs of nodes that do not know their member ID yet: Join, Discover and AutoJoin. See
// join_call.h for the client side. These RPCs need no handshake, so they are subject to the
// limits on untrusted connections (peer_server.h).
//
// Thread safety: the calls run on the transport's event loop.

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
    case kNotInSync:
      return absl::UnavailableError("too few voters are in sync to replace a member safely");
    case kVerifying:
      return absl::UnavailableError("the data of the remaining voters is being verified");
    case kNotVerified:
      return absl::UnavailableError(
          "the data of the remaining voters could not be verified; see the leader's log");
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
    return absl::UnavailableError("the leader has not completed the request; it may have failed");
  }
  if (outcome.rejection == cluster::MemberRejection::kNone) return absl::OkStatus();
  if (!outcome.detail.empty()) return absl::UnavailableError(outcome.detail);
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
    request_status_ = VerifyFirstMessage(bytes);
    if (!request_.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())))
      request_status_.Update(absl::InvalidArgumentError("the request cannot be parsed"));
  }
  void OnCancel() final { Reply(absl::CancelledError()); }

  void OnHalfClose() final {
    if (!request_status_.ok()) return Reply(request_status_);
    absl::Status status = CheckProtocolVersion(options_, request_.protocol_version());
    status.Update(CheckClusterVersion(options_, request_.max_cluster_version()));
    status.ok() ? Serve(request_) : Reply(status);
  }

  const PeerTransportOptions& options_;
  Request request_;
  absl::Status request_status_ = absl::InvalidArgumentError("the request is missing");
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
    response.set_cluster_token(options().cluster_token);
    Reply(absl::OkStatus(), SealFrame(UnsealedFrame(response)));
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
    Reply(absl::OkStatus(), SealFrame(UnsealedFrame(response)));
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
    if (options().cluster_token == cluster::kLostClusterToken) {
      return Reject(absl::PermissionDeniedError(
          "the member has lost its cluster token; restart it with --initial-cluster-token"));
    }
    if (request.cluster_token() != options().cluster_token) {
      return Reject(
          absl::PermissionDeniedError("the member has a different --initial-cluster-token; correct "
                                      "the token or --initial-cluster"));
    }
    // The change may outlive the call and the transport.
    const auto done = [this, poster = scope_.poster(), logger = options().logger,
                       record = record_](const cluster::MemberOutcome& outcome) {
      const absl::Status status = AutoJoinStatus(outcome);
      AuditJoin(logger, record, status, IsOutcomeUnknown(outcome.failure));
      poster.Post([this, status] {
        Reply(status, status.ok() ? SealFrame(UnsealedFrame(paxos::v1::AutoJoinResponse())) : "");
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

// Adds the three RPCs to `methods`. `options` must outlive `methods` and all calls.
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

// Each member needs one connection. Even if a flood of inbound connections exhausts the limit, this
// node can still reach its peers by dialing them.
constexpr size_t kMaxPeerConnections = 128;
constexpr uint32_t kMaxStreamsPerConnection = 4;

class AcceptedStream;
class AcceptedConnection;

// State shared by all streams on the peer port.
struct ServerState {
  const LinkDeps& deps;
  const LinkFinder find_link;
  // Open connections whose hello message (see hello.h) has been accepted.
  std::map<ServerConnection*, AcceptedConnection*> connections = {};
};

class AcceptedConnection final : public PeerConnection {
 public:
  AcceptedConnection(ServerState* server, ServerConnection* http, NodeId peer, Observer* observer)
      : PeerConnection(server->deps, peer, observer), server_(server), http_connection_(http) {
    server_->connections[http_connection_] = this;
  }

  // The handshake has two steps. The peer sends its hello on the Exchange stream, and then it opens
  // the Snapshots stream.
  void AttachExchange(AcceptedStream* stream, const paxos::v1::Hello& hello);
  void AttachSnapshots(AcceptedStream* stream);

  using PeerConnection::in_handshake;
  using PeerConnection::OnDrained;
  using PeerConnection::OnEnvelope;
  using PeerConnection::VerifyChecksum;

 private:
  void Write(Channel channel, ByteQueue frame) override;
  size_t UnsentBytes(Channel channel) const override;
  absl::string_view PartialFrame(Channel channel) const override;
  void EndStreams(const absl::Status& reason) override;
  // Safe to call right after EndStreams(), because the server does not destroy `http_connection_`
  // until the end of the current event loop iteration.
  void CloseSocket() override { http_connection_->Close("closed by this node"); }

  ServerState* const server_;
  ServerConnection* const http_connection_;
  std::array<AcceptedStream*, 2> streams_{};  // Indexed by channel.
};

// An Exchange or Snapshots stream, owned by the HTTP server. It is attached to a connection during
// the handshake and stays attached until the connection closes.
class AcceptedStream final : public GrpcCall {
 public:
  AcceptedStream(const GrpcCallArgs& args, ServerState* server, PeerConnection::Channel channel)
      : GrpcCall(args), server_(server), http_connection_(args.connection), channel_(channel) {}

  using GrpcCall::partial_frame;
  using GrpcCall::unsent_size;

  void End(const absl::Status& reason) {
    connection_ = nullptr;
    if (!std::exchange(ended_, true)) Finish(reason);
  }

 private:
  void OnStart() override {
    if (channel_ != PeerConnection::kSnapshots) return;
    const auto found = server_->connections.find(http_connection_);
    if (found == server_->connections.end() || !found->second->in_handshake()) {
      return End(
          absl::FailedPreconditionError("the Snapshots stream was opened outside the handshake"));
    }
    Attach(found->second);
    connection_->AttachSnapshots(this);
  }

  void OnMessage(absl::string_view bytes) override {
    if (connection_ != nullptr) return connection_->OnEnvelope(channel_, bytes);
    if (ended_) return;
    if (absl::Status status = OnHello(bytes); !status.ok()) End(status);
  }

  absl::Status OnHello(absl::string_view bytes) {
    RETURN_IF_ERROR(VerifyFirstMessage(bytes));
    paxos::v1::Envelope envelope;
    if (!envelope.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
      return absl::InvalidArgumentError("the hello cannot be parsed");
    }
    const paxos::v1::Hello& hello = envelope.hello();
    RETURN_IF_ERROR(server_->deps.options.screen_hello(
        hello.name(), ClusterUuid::Parse(hello.cluster_uuid()).value_or(ClusterUuid())));
    RETURN_IF_ERROR(CheckHello(server_->deps.options, hello));
    ASSIGN_OR_RETURN(auto* link, server_->find_link(hello));
    if (server_->connections.contains(http_connection_)) {
      return absl::FailedPreconditionError("this connection has already sent a hello");
    }
    auto new_connection =
        std::make_unique<AcceptedConnection>(server_, http_connection_, NodeId(hello.from()), link);
    // The hello is intact. This call counts it, because later checksums include their index.
    new_connection->VerifyChecksum(channel_, bytes).IgnoreError();
    Attach(new_connection.get());
    new_connection->AttachExchange(this, hello);
    link->Accept(std::move(new_connection));
    return absl::OkStatus();
  }

  void Attach(AcceptedConnection* connection) {
    connection_ = connection;
    SetMaxMessageBytes(kMaxEnvelopeBytes);
    TrustClient();
  }

  void OnAllSent() override {
    if (connection_ != nullptr) connection_->OnDrained(channel_);
  }

  void OnHalfClose() override { Fail("the peer ended the stream"); }
  void OnConnectionLost(absl::string_view reason) override {
    Fail(absl::StrCat("connection lost: ", reason));
  }
  void OnCancel() override { Fail("the stream was canceled"); }

  void Fail(absl::string_view reason) {
    const absl::Status status = absl::UnavailableError(reason);
    connection_ != nullptr ? connection_->Close(status) : End(status);
  }

  ServerState* const server_;
  ServerConnection* const http_connection_;
  const PeerConnection::Channel channel_;
  AcceptedConnection* connection_ = nullptr;
  bool ended_ = false;
};

void AcceptedConnection::AttachExchange(AcceptedStream* stream, const paxos::v1::Hello& hello) {
  streams_[kExchange] = stream;
  ReportPeerMetadata(hello);
  SendHello();
}

void AcceptedConnection::AttachSnapshots(AcceptedStream* stream) {
  streams_[kSnapshots] = stream;
  http_connection_->MarkIdentified();  // Stops the handshake timeout.
  Open();
}

void AcceptedConnection::Write(Channel channel, ByteQueue frame) {
  streams_[channel]->Send(std::move(frame));
}

size_t AcceptedConnection::UnsentBytes(Channel channel) const {
  return streams_[channel]->unsent_size();
}

absl::string_view AcceptedConnection::PartialFrame(Channel channel) const {
  return streams_[channel]->partial_frame();
}

void AcceptedConnection::EndStreams(const absl::Status& reason) {
  server_->connections.erase(http_connection_);
  for (AcceptedStream* stream : std::exchange(streams_, {})) {
    if (stream != nullptr) stream->End(reason);
  }
}

class PeerServer final : public HttpService {
 public:
  PeerServer(const LinkDeps& deps, LinkFinder find_link) : state_{deps, std::move(find_link)} {
    limits_.max_message_bytes = kMaxHelloBytes;
    limits_.shutdown_error = absl::UnavailableError("the peer has shut down");
    methods_[kExchangePath] = [this](const GrpcCallArgs& args) {
      return std::make_unique<AcceptedStream>(args, &state_, PeerConnection::kExchange);
    };
    methods_[kSnapshotsPath] = [this](const GrpcCallArgs& args) {
      return std::make_unique<AcceptedStream>(args, &state_, PeerConnection::kSnapshots);
    };
    RegisterJoinMethods(deps.options, methods_);
  }

  std::unique_ptr<Exchange> Begin(const HeaderList& headers,
                                  ServerConnection* connection) override {
    return grpc_.Begin(headers, connection);
  }

 private:
  ServerState state_;
  GrpcMethods methods_;
  GrpcServerLimits limits_;
  GrpcService grpc_{&methods_, &limits_};
};

}  // namespace

HttpServerOptions PeerServerOptions(const PeerTransportOptions& options) {
  HttpServerOptions server;
  server.thread_name = "consensus";  // The driver runs on this loop too.
  server.program = "synod-node";
  server.listen = options.listen;
  server.tls = options.server_tls;
  server.logger = options.logger;
  server.max_connections = kMaxPeerConnections;
  server.max_streams_per_connection = kMaxStreamsPerConnection;
  server.stream_buffer_bytes = kStreamWindowBytes;
  server.connection_buffer_bytes = kConnectionWindowBytes;
  server.interleave_streams = false;      // Paxos messages precede snapshot data.
  server.header_timeout = kPingInterval;  // Also the interval between timeout checks.
  server.ping_interval = kPingInterval;
  server.ping_timeout = kPingInterval;
  server.identify_timeout = kHandshakeTimeout;
  return server;
}

std::unique_ptr<HttpService> MakePeerServer(const LinkDeps& deps, LinkFinder find_link) {
  return std::make_unique<PeerServer>(deps, std::move(find_link));
}

}  // namespace synod::peers
