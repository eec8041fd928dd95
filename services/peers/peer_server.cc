#include "services/peers/peer_server.h"

#include <array>
#include <map>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/grpc/service.h"
#include "common/net/socket.h"
#include "services/peers/hello.h"
#include "services/peers/join_server.h"

namespace synod::peers {
namespace {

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

 private:
  void Write(Channel channel, std::string frame) override;
  size_t UnsentBytes(Channel channel) const override;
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
    Attach(new_connection.get());
    new_connection->AttachExchange(this, hello);
    link->Accept(std::move(new_connection));
    return absl::OkStatus();
  }

  void Attach(AcceptedConnection* connection) {
    connection_ = connection;
    SetMaxMessageBytes(kMaxEnvelopeBytes);
  }

  void OnAllSent() override {
    if (connection_ != nullptr) connection_->OnDrained(channel_);
  }
  // There is no need to disconnect a slow reader. Pings detect a dead peer, and PeerLink limits the
  // data queued for a slow peer.
  bool AllowsSlowReader() const override { return true; }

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
  LimitUnsentBytes(http_connection_->fd(), kMaxUnsentSocketBytes);
  Open();
}

void AcceptedConnection::Write(Channel channel, std::string frame) {
  streams_[channel]->Send(std::move(frame));
}

size_t AcceptedConnection::UnsentBytes(Channel channel) const {
  return streams_[channel]->unsent_size();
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
  server.program = "synod-node";
  server.listen = options.listen;
  server.tls = options.server_tls;
  server.logger = options.logger;
  server.max_connections = kMaxPeerConnections;
  server.max_streams_per_connection = kMaxStreamsPerConnection;
  server.stream_buffer_bytes = kStreamWindowBytes;
  server.connection_buffer_bytes = kConnectionWindowBytes;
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
