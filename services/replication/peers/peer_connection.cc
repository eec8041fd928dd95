#include "services/replication/peers/peer_connection.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/grpc/message_reader.h"
#include "services/replication/peers/codec/peer_codec.h"
#include "services/replication/peers/hello.h"

namespace synod::peers {
namespace {

// Resource limits for the requests from one peer. A well-behaved peer stays far below them.
constexpr size_t kMaxIncomingCalls = 64;
constexpr size_t kMaxUnsentResponseBytes = 32 << 20;

constexpr absl::Duration kStreamCheckInterval = absl::Seconds(1);
// Longer than a PING takes to time out. Counting checks excludes pauses of this process.
constexpr int kMaxChecksWithoutData = 8;

PeerConnection::Channel ChannelOf(const paxos::v1::Request& request) {
  const bool is_snapshot_request =
      request.has_open_snapshot() || request.has_read_snapshot() || request.has_close_snapshot();
  return is_snapshot_request ? PeerConnection::kSnapshots : PeerConnection::kExchange;
}

ByteQueue Serialize(const paxos::v1::Envelope& envelope) {
  ByteQueue fields;
  fields.Append(envelope.SerializeAsString());
  return fields;
}

absl::Status StatusOf(const paxos::v1::Response& response) {
  if (response.status_code() > static_cast<uint32_t>(absl::StatusCode::kUnauthenticated)) {
    return absl::UnknownError(response.error_message());
  }
  return {static_cast<absl::StatusCode>(response.status_code()), response.error_message()};
}

}  // namespace

paxos::v1::Envelope& PeerConnection::ScratchEnvelope::Reset() {
  arena_.Reset();
  return *paxos::v1::Envelope::default_instance().New(&arena_);
}

PeerConnection::PeerConnection(const LinkDeps& deps, NodeId peer, Observer* observer)
    : deps_(deps), peer_(peer), observer_(observer), scope_(deps.loop) {}

void PeerConnection::SendHello() {
  paxos::v1::Envelope envelope;
  *envelope.mutable_hello() = MakeHello(deps_.options, peer_);
  Write(kExchange, SealFields(Serialize(envelope), sent_frames_[kExchange]++));
}

absl::Status PeerConnection::VerifyChecksum(Channel channel, absl::string_view bytes) {
  return IsIntactMessage(bytes, received_frames_[channel]++) ? absl::OkStatus()
                                                             : DamagedMessageError();
}

void PeerConnection::ScheduleStreamCheck() {
  stream_check_timer_ = deps_.loop->AddTimer(kStreamCheckInterval, [this] {
    if (state_ == State::kClosed) return;
    ScheduleStreamCheck();
    if (absl::Status status = CheckStreams(); !status.ok()) return Close(status);
    if (UnsentBytes(kExchange) == 0) SendEnvelope(kExchange, {});
  });
}

// Damaged framing can stall a stream while PINGs succeed. The receiver may wait for a gigabyte of
// data, or the sender for flow-control credit that the receiver has already granted.
absl::Status PeerConnection::CheckStreams() {
  uint64_t received_bytes = received_frame_bytes_;
  for (const Channel channel : {kExchange, kSnapshots}) {
    if (!HasIntactStart(PartialFrame(channel))) return DamagedMessageError();
    received_bytes += PartialFrame(channel).size();
  }
  checks_without_data_ = received_bytes == bytes_at_last_check_ ? checks_without_data_ + 1 : 0;
  bytes_at_last_check_ = received_bytes;
  if (checks_without_data_ < kMaxChecksWithoutData) return absl::OkStatus();
  return absl::UnavailableError(absl::StrCat(
      "received no data for ", absl::FormatDuration(kMaxChecksWithoutData * kStreamCheckInterval),
      "; check the network hardware"));
}

void PeerConnection::ReportPeerMetadata(const paxos::v1::Hello& hello) {
  deps_.options.on_peer_metadata(peer_, MetadataOf(hello));
}

void PeerConnection::Open() {
  state_ = State::kOpen;
  ScheduleStreamCheck();
  observer_->OnOpen(this);
}

void PeerConnection::Retire() {  // The peer has been removed from the cluster.
  state_ = State::kRetired;
  for (const auto& [id, call] : incoming_calls_) call->canceled.store(true);
}

void PeerConnection::Close(const absl::Status& reason) {
  if (state_ == State::kClosed) return;
  state_ = State::kClosed;
  EndStreams(reason);
  deps_.loop->ScheduleFlush(this);
  for (const auto& [id, call] : std::exchange(incoming_calls_, {})) call->canceled.store(true);
  for (const auto& [id, call] : std::exchange(outgoing_calls_, {})) {
    call.done(absl::UnavailableError(reason.message()));
  }
  observer_->OnClosed(this, reason);
}

void PeerConnection::SendEnvelope(Channel channel, ByteQueue fields) {
  ByteQueue frame = SealFields(std::move(fields), sent_frames_[channel]++);
  observer_->OnEnvelopeSent(frame.size() - kGrpcPrefixBytes);
  Write(channel, std::move(frame));
}

void PeerConnection::SendMessages(const std::vector<paxos::Message>& messages) {
  ByteQueue fields;
  AppendEnvelope(messages, send_envelope_.Reset(), fields);
  SendEnvelope(kExchange, std::move(fields));
}

void PeerConnection::Call(paxos::v1::Request request, PeerTransport::ResponseCallback done) {
  const Channel channel = ChannelOf(request);
  outgoing_calls_[request.id()] = {channel, std::move(done)};
  paxos::v1::Envelope envelope;
  *envelope.mutable_request() = std::move(request);
  SendEnvelope(channel, Serialize(envelope));
}

void PeerConnection::CancelCall(uint64_t id) {
  const auto call = outgoing_calls_.extract(id);
  if (call.empty()) return;
  paxos::v1::Envelope envelope;
  envelope.set_canceled_request_id(id);
  SendEnvelope(call.mapped().channel, Serialize(envelope));
}

void PeerConnection::OnEnvelope(Channel channel, absl::string_view bytes) {
  if (state_ == State::kClosed) return;
  if (in_handshake()) {
    return Close(absl::InvalidArgumentError("received an envelope during the handshake"));
  }
  received_frame_bytes_ += kGrpcPrefixBytes + bytes.size();
  observer_->OnEnvelopeReceived(bytes.size());
  if (absl::Status status = VerifyChecksum(channel, bytes); !status.ok()) return Close(status);
  paxos::v1::Envelope& envelope = receive_envelope_.Reset();
  if (!envelope.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    return Close(absl::InvalidArgumentError("received a malformed envelope"));
  }
  if (absl::Status status = Dispatch(channel, envelope); !status.ok()) Close(status);
}

absl::Status PeerConnection::Dispatch(Channel channel, paxos::v1::Envelope& envelope) {
  if (envelope.messages_size() > 0) return DeliverMessages(envelope);
  if (envelope.has_request()) return Serve(channel, envelope.request());
  if (envelope.has_response()) {
    CompleteCall(envelope.response());
  } else if (const auto call = incoming_calls_.find(envelope.canceled_request_id());
             call != incoming_calls_.end()) {
    call->second->canceled.store(true);
  }
  return absl::OkStatus();
}

absl::Status PeerConnection::DeliverMessages(paxos::v1::Envelope& envelope) {
  if (state_ == State::kRetired) return absl::OkStatus();
  std::vector<paxos::Message> messages;
  messages.reserve(static_cast<size_t>(envelope.messages_size()));
  for (paxos::v1::Message& encoded : *envelope.mutable_messages()) {
    absl::StatusOr<paxos::Message> message = DecodeMessage(encoded, peer_, deps_.options.self);
    if (!message.ok()) return message.status();
    messages.push_back(*std::move(message));
  }
  deps_.receiver(std::move(messages));
  return absl::OkStatus();
}

absl::Status PeerConnection::Serve(Channel channel, const paxos::v1::Request& request) {
  const uint64_t id = request.id();
  if (id == 0 || incoming_calls_.contains(id)) {
    return absl::InvalidArgumentError(
        absl::StrCat("received a request with a zero or duplicate ID: ", id));
  }
  size_t& unsent_bytes = unsent_response_bytes_[channel];
  unsent_bytes = std::min(unsent_bytes, UnsentBytes(channel));
  if (unsent_bytes > kMaxUnsentResponseBytes) {
    return absl::ResourceExhaustedError(
        "the caller keeps sending requests without reading the responses");
  }
  if (state_ == State::kRetired) {
    Respond(channel, id, absl::FailedPreconditionError("the caller is no longer a member"));
  } else if (incoming_calls_.size() >= kMaxIncomingCalls) {
    Respond(channel, id, absl::ResourceExhaustedError("the caller has too many calls in progress"));
  } else {
    const auto call = std::make_shared<IncomingCall>();
    call->request = request;
    call->snapshot_cursor = snapshot_cursor_;
    call->respond = [this, channel, id, poster = scope_.poster()](auto result) {
      poster.Post([this, channel, id, result = std::move(result)]() mutable {
        if (incoming_calls_.erase(id) > 0) Respond(channel, id, std::move(result));
      });
    };
    incoming_calls_[id] = call;
    deps_.service->Serve(call);
  }
  return absl::OkStatus();
}

void PeerConnection::Respond(Channel channel, uint64_t id,
                             absl::StatusOr<paxos::v1::Response> result) {
  paxos::v1::Envelope envelope;
  paxos::v1::Response& response = *envelope.mutable_response();
  if (result.ok()) {
    response = *std::move(result);
  } else {
    response.set_status_code(static_cast<uint32_t>(result.status().code()));
    response.set_error_message(std::string(result.status().message()));
  }
  response.set_id(id);
  ByteQueue fields = Serialize(envelope);
  unsent_response_bytes_[channel] += kFrameHeaderBytes + fields.size();
  SendEnvelope(channel, std::move(fields));
}

void PeerConnection::CompleteCall(const paxos::v1::Response& response) {
  const auto call = outgoing_calls_.extract(response.id());
  if (call.empty()) return;  // The call was canceled.
  if (response.status_code() != 0) return call.mapped().done(StatusOf(response));
  call.mapped().done(response);
}

}  // namespace synod::peers
