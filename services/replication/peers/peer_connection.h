// Base class for inbound and outbound peer connections. A connection carries Paxos messages and
// RPCs in both directions. It has two gRPC streams (see Channel). The Snapshots stream carries
// snapshot transfers, and the Exchange stream carries everything else. The subclasses provide the
// streams and the handshake (dialed_connection.h, peer_server.h).
//
//   handshake --Open()--> open --Close()--> closed
//
// Thread safety: not thread-safe. The transport's event loop owns the connection.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_PEER_CONNECTION_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_PEER_CONNECTION_H_

#include <array>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "common/net/byte_queue.h"
#include "common/net/event_loop.h"
#include "common/net/task_scope.h"
#include "google/protobuf/arena.h"
#include "services/replication/peers/codec/frame_checksum.h"
#include "services/replication/peers/peer_service.h"
#include "services/replication/peers/peer_transport.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::peers {

inline constexpr char kExchangePath[] = "/synod.paxos.v1.Peer/Exchange";
inline constexpr char kSnapshotsPath[] = "/synod.paxos.v1.Peer/Snapshots";
inline constexpr char kJoinPath[] = "/synod.paxos.v1.Peer/Join";
inline constexpr char kDiscoverPath[] = "/synod.paxos.v1.Peer/Discover";
inline constexpr char kAutoJoinPath[] = "/synod.paxos.v1.Peer/AutoJoin";

// An envelope is the gRPC message that carries a batch of Paxos messages. Its target size is large
// enough to amortize framing and small enough to stay in the CPU cache while it is copied. A larger
// message is never split.
inline constexpr size_t kTargetEnvelopeBytes = 64 << 10;
// Envelopes from members have no practical size limit, because a single catch-up message may be
// very large.
inline constexpr size_t kMaxEnvelopeBytes = std::numeric_limits<int>::max();

// HTTP/2 flow-control windows, sized for high-latency links. A window is replenished when half of
// it is used, so only that half is certain to be available in each round trip.
inline constexpr uint32_t kStreamWindowBytes = 32 << 20;
inline constexpr uint32_t kConnectionWindowBytes = 64 << 20;

// A PING is sent when the connection has been idle for this long. The peer then has the same amount
// of time to respond.
inline constexpr absl::Duration kPingInterval = absl::Seconds(2);
// A new connection is closed if it has not completed the handshake within this time.
inline constexpr absl::Duration kHandshakeTimeout = absl::Seconds(4);

// Dependencies shared by all links (see peer_link.h) and connections of a transport. This struct
// must outlive the links and connections.
struct LinkDeps {
  const PeerTransportOptions& options;
  const PeerTransport::Receiver& receiver;
  PeerService* service;
  EventLoop* loop;
};

class PeerConnection : public EventLoop::Handler {
 public:
  enum Channel { kExchange, kSnapshots };

  class Observer {
   public:
    virtual ~Observer() = default;
    // Called when the handshake is complete.
    virtual void OnOpen(PeerConnection* connection) = 0;
    // Called when all data queued on the Exchange stream has been written to the socket.
    virtual void OnDrained() = 0;
    // Called with the size of each envelope after the handshake.
    virtual void OnEnvelopeSent(size_t bytes) = 0;
    virtual void OnEnvelopeReceived(size_t bytes) = 0;
    // Called exactly once, when the connection closes. The observer must delete the connection with
    // EventLoop::DeleteLater.
    virtual void OnClosed(PeerConnection* connection, const absl::Status& reason) = 0;
  };

  ~PeerConnection() override { deps_.loop->CancelTimer(stream_check_timer_); }

  // Returns whether the caller should wait for OnDrained() before calling SendMessages().
  bool is_send_buffer_full() const { return UnsentBytes(kExchange) >= kTargetEnvelopeBytes; }

  // The following three methods require an open connection. See PeerTransport for their semantics.
  void SendMessages(const std::vector<paxos::Message>& messages);
  void Call(paxos::v1::Request request, PeerTransport::ResponseCallback done);
  void CancelCall(uint64_t id);

  // Called when the peer has been removed from the cluster. From now on, the connection ignores the
  // peer's messages and rejects its requests. Requests in progress are marked as canceled, but
  // their responses are still sent.
  void Retire();
  // Returns whether a request from the peer is in progress.
  bool has_incoming_calls() const { return !incoming_calls_.empty(); }

  // Fails the RPCs in progress and notifies the observer. The socket is closed at the end of the
  // event loop iteration. Idempotent.
  void Close(const absl::Status& reason);

 protected:
  PeerConnection(const LinkDeps& deps, NodeId peer, Observer* observer);

  const LinkDeps& deps() const { return deps_; }
  NodeId peer() const { return peer_; }
  bool in_handshake() const { return state_ == State::kHandshake; }

  // Sends this node's hello message (see hello.h).
  void SendHello();
  // Returns an error if the next envelope of a stream is damaged. Subclasses call this for the
  // hello.
  absl::Status VerifyChecksum(Channel channel, absl::string_view bytes);
  // Reports the peer's name and client URLs to PeerTransportOptions::on_peer_metadata. `hello`
  // must have been validated.
  void ReportPeerMetadata(const paxos::v1::Hello& hello);
  // Completes the handshake. Both streams must exist.
  void Open();

  // Subclasses call OnEnvelope() when a stream receives an envelope, and OnDrained() when a stream
  // has written all of its queued data.
  void OnEnvelope(Channel channel, absl::string_view bytes);
  void OnDrained(Channel channel) {
    if (channel == kExchange) observer_->OnDrained();
  }

  // Queues a framed gRPC message on a stream.
  virtual void Write(Channel channel, ByteQueue frame) = 0;
  virtual size_t UnsentBytes(Channel channel) const = 0;
  // Returns the received part of an incomplete frame.
  virtual absl::string_view PartialFrame(Channel channel) const = 0;
  // Stops using the streams and sends `reason` to the peer if possible.
  virtual void EndStreams(const absl::Status& /*reason*/) {}
  // Called after Close(), outside the HTTP/2 session's callbacks.
  virtual void CloseSocket() = 0;

 private:
  enum class State { kHandshake, kOpen, kRetired, kClosed };

  struct OutgoingCall {
    Channel channel;
    PeerTransport::ResponseCallback done;
  };

  // An envelope whose memory is reused between messages.
  class ScratchEnvelope {
   public:
    paxos::v1::Envelope& Reset();

   private:
    alignas(8) std::array<char, 4096> initial_block_;  // Enough for an idle cluster's envelopes.
    google::protobuf::Arena arena_{initial_block_.data(), initial_block_.size()};
  };

  void OnFlush() final { CloseSocket(); }

  // Periodically calls CheckStreams() and sends an empty envelope as a keepalive.
  void ScheduleStreamCheck();
  absl::Status CheckStreams();
  void SendEnvelope(Channel channel, ByteQueue fields);
  absl::Status Dispatch(Channel channel, paxos::v1::Envelope& envelope);
  absl::Status DeliverMessages(paxos::v1::Envelope& envelope);
  absl::Status Serve(Channel channel, const paxos::v1::Request& request);
  void Respond(Channel channel, uint64_t id, absl::StatusOr<paxos::v1::Response> result);
  void CompleteCall(const paxos::v1::Response& response);

  const LinkDeps& deps_;
  const NodeId peer_;
  Observer* const observer_;
  State state_ = State::kHandshake;
  std::array<uint32_t, 2> sent_frames_{};      // Per channel.
  std::array<uint32_t, 2> received_frames_{};  // Per channel.
  uint64_t received_frame_bytes_ = 0;          // Complete frames on both streams.
  uint64_t bytes_at_last_check_ = 0;           // Includes incomplete frames.
  int checks_without_data_ = 0;
  EventLoop::TimerId stream_check_timer_{MonotonicTime::InfiniteFuture(), 0};
  ScratchEnvelope send_envelope_;
  ScratchEnvelope receive_envelope_;
  std::map<uint64_t, OutgoingCall> outgoing_calls_;
  std::map<uint64_t, std::shared_ptr<IncomingCall>> incoming_calls_;
  std::array<size_t, 2> unsent_response_bytes_{};  // Per channel. May be an overestimate.
  const std::shared_ptr<SnapshotCursor> snapshot_cursor_ = std::make_shared<SnapshotCursor>();
  TaskScope scope_;
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_PEER_CONNECTION_H_
