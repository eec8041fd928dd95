#include "services/replication/peers/dialed_connection.h"

#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/grpc/client_call.h"
#include "common/net/socket.h"
#include "services/replication/peers/hello.h"

namespace synod::peers {
namespace {

class DialedConnection final : public PeerConnection, private ClientConnection::Observer {
 public:
  DialedConnection(const LinkDeps& deps, NodeId peer, PeerConnection::Observer* observer)
      : PeerConnection(deps, peer, observer) {}
  ~DialedConnection() override { deps().loop->CancelTimer(handshake_timer_); }

  void Start(DialedTransport dialed) {
    ClientConnection::Observer* const http_observer = this;
    http_connection_ = std::make_unique<ClientConnection>(
        deps().loop, std::move(dialed.transport), PeerPortConnectionOptions(), http_observer);
    http_connection_->Start();
    authority_ = dialed.url.address.ToString();
    handshake_timer_ = deps().loop->AddTimer(kHandshakeTimeout, [this] {
      if (!in_handshake()) return;
      Close(absl::UnavailableError(absl::StrCat("connected, but received no hello within ",
                                                absl::FormatDuration(kHandshakeTimeout))));
    });
  }

 private:
  class Stream final : public GrpcClientCall {
   public:
    Stream(DialedConnection* owner, Channel channel)
        : GrpcClientCall(kMaxHelloBytes), owner_(owner), channel_(channel) {}

   private:
    void OnMessage(absl::string_view bytes) override {
      if (owner_->in_handshake()) return owner_->OnHello(bytes);
      owner_->OnEnvelope(channel_, bytes);
    }
    void OnWritable() override {
      if (unsent_size() == 0) owner_->OnDrained(channel_);
    }
    void OnDone(const absl::Status& status) override {
      owner_->Close(status.ok() ? absl::UnavailableError("the peer ended the stream") : status);
    }

    DialedConnection* const owner_;
    const Channel channel_;
  };

  void OnReady() override {
    if (in_handshake() && StartStream(exchange_stream_, kExchangePath)) SendHello();
  }

  void OnHello(absl::string_view bytes) {  // Handles the peer's handshake message (peer.proto).
    if (absl::Status status = VerifyChecksum(kExchange, bytes); !status.ok()) return Close(status);
    paxos::v1::Envelope envelope;
    if (!envelope.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
      return Close(absl::InvalidArgumentError("received a malformed hello message"));
    }
    const paxos::v1::Hello& hello = envelope.hello();
    if (absl::Status status = CheckHello(deps().options, hello); !status.ok()) return Close(status);
    if (NodeId(hello.from()) != peer()) {
      return Close(absl::FailedPreconditionError(
          absl::StrCat("this address belongs to node ", SenderName(hello))));
    }
    if (!StartStream(snapshot_stream_, kSnapshotsPath)) return;
    exchange_stream_.SetMaxMessageBytes(kMaxEnvelopeBytes);
    snapshot_stream_.SetMaxMessageBytes(kMaxEnvelopeBytes);
    ReportPeerMetadata(hello);
    Open();
  }

  // Starts `stream`. On failure, closes the connection and returns false.
  bool StartStream(Stream& stream, absl::string_view path) {
    if (http_connection_->HasCapacity() && stream.Start(http_connection_.get(), authority_, path))
      return true;
    Close(absl::UnavailableError("the peer is not accepting new streams"));
    return false;
  }

  void OnConnectionClosed(ClientConnection*, absl::string_view reason) override {
    Close(absl::UnavailableError(reason));
  }

  void Write(Channel channel, ByteQueue frame) override {
    (channel == kExchange ? exchange_stream_ : snapshot_stream_).Send(std::move(frame));
  }
  size_t UnsentBytes(Channel channel) const override {
    return (channel == kExchange ? exchange_stream_ : snapshot_stream_).unsent_size();
  }
  absl::string_view PartialFrame(Channel channel) const override {
    return (channel == kExchange ? exchange_stream_ : snapshot_stream_).partial_frame();
  }
  void CloseSocket() override { http_connection_->session().Close("closed by this node"); }

  std::string authority_;
  // When both streams have data to send, nghttp2 serves the older stream first. The Exchange stream
  // is started first, so snapshot data does not delay Paxos messages.
  Stream exchange_stream_{this, kExchange};
  Stream snapshot_stream_{this, kSnapshots};
  std::unique_ptr<ClientConnection> http_connection_;
  EventLoop::TimerId handshake_timer_{MonotonicTime::InfiniteFuture(), 0};
};

}  // namespace

DialerOptions PeerPortDialerOptions(const Url& url, TlsContext* tls) {
  DialerOptions options{.host_port = url.address.ToString()};
  if (url.scheme != "https") return options;
  options.tls = tls;
  options.tls_server_name = url.address.host;
  if (tls == nullptr) {  // Never fall back to plaintext.
    options.connect = [](const SocketAddress&) -> absl::StatusOr<int> {
      return absl::UnavailableError(
          "peer TLS is not configured; set --peer-cert-file, --peer-key-file and "
          "--peer-trusted-ca-file");
    };
  }
  return options;
}

ClientConnectionOptions PeerPortConnectionOptions() {
  ClientConnectionOptions options;
  options.session.stream_window = kStreamWindowBytes;
  options.session.connection_window = kConnectionWindowBytes;
  options.session.interleave_streams = false;  // Paxos messages precede snapshot data.
  options.ping_interval = kPingInterval;
  options.ping_timeout = kPingInterval;
  return options;
}

std::unique_ptr<PeerConnection> StartDialedConnection(const LinkDeps& deps, NodeId peer,
                                                      DialedTransport dialed,
                                                      PeerConnection::Observer* observer) {
  auto connection = std::make_unique<DialedConnection>(deps, peer, observer);
  connection->Start(std::move(dialed));
  return connection;
}

}  // namespace synod::peers
