#include "tests/sim/node/snapshot_stream.h"

#include <cstdint>
#include <deque>
#include <optional>
#include <utility>
#include <variant>

namespace synod::sim {
namespace {

// The state of a transfer. It is shared by the receiver's stream and the scheduled events.
class SnapshotConnection : public std::enable_shared_from_this<SnapshotConnection> {
 public:
  SnapshotConnection(SnapshotTransfer transfer, std::function<void()> on_ready)
      : transfer_(std::move(transfer)), on_ready_(std::move(on_ready)) {}

  void Open(const cluster::SnapshotRequest& request) {
    position_ = request.start_position;
    transfer_.network.SendBulk(
        transfer_.receiver, transfer_.sender, [self = shared_from_this(), request] {
          self->transfer_.sender_process.After(absl::ZeroDuration(),
                                               [self, request] { self->Serve(request); });
        });
    StartIdleTimer();
  }

  std::optional<cluster::SnapshotMessage> Poll() {
    last_poll_returned_chunk_ = false;
    if (received_messages_.empty()) return std::nullopt;
    cluster::SnapshotMessage message = std::move(received_messages_.front());
    received_messages_.pop_front();
    last_poll_returned_chunk_ = std::holds_alternative<cluster::SnapshotChunk>(message);
    return message;
  }

  void Close() {
    closed_ = true;
    // If the receiver is still running and closes the stream right after reading a chunk, it must
    // have rejected that chunk.
    if (last_poll_returned_chunk_ && transfer_.receiver_process.alive()) {
      transfer_.world.coverage.Hit(CoveragePoint::kCorruptFileRejected);
    }
  }

 private:
  using Source = std::shared_ptr<const group::SnapshotSource>;

  // The next three methods run on the sender.

  void Serve(const cluster::SnapshotRequest& request) {
    group::SnapshotStore* const store = transfer_.sender_store();
    if (store == nullptr) return;
    const absl::StatusOr<Source> source = store->Open(request.min_slot, position_.snapshot_id);
    if (source.ok()) return Send(cluster::SnapshotBegin{(*source)->descriptor()}, *source);
    if (absl::IsNotFound(source.status())) {
      transfer_.world.coverage.Hit(CoveragePoint::kSnapshotExpired);
    }
    Send(cluster::SnapshotEnd{source.status()}, nullptr);
  }

  void SendNextChunk(const Source& source) {
    if (closed_) return;
    absl::StatusOr<group::SnapshotChunk> chunk = source->ReadNext(position_);
    if (!chunk.ok() || chunk->data.empty()) {
      return Send(cluster::SnapshotEnd{chunk.status()}, nullptr);
    }
    transfer_.before_chunk();
    Send(*std::move(chunk), source);
  }

  // Sends `message`. Then schedules the next chunk, unless `source` is null or the connection has
  // broken.
  void Send(cluster::SnapshotMessage message, const Source& source) {
    const bool sent = transfer_.network.SendBulk(
        transfer_.sender, transfer_.receiver,
        [self = shared_from_this(), message = std::move(message)]() mutable {
          self->transfer_.receiver_process.After(absl::ZeroDuration(),
                                                 [self, arrived = std::move(message)]() mutable {
                                                   self->Receive(std::move(arrived));
                                                 });
        });
    if (!sent || source == nullptr) return;
    transfer_.sender_process.After(
        DrawDuration(transfer_.random, transfer_.options.mean_chunk_interval),
        [self = shared_from_this(), source] { self->SendNextChunk(source); });
  }

  // The remaining methods run on the receiver.

  void Receive(cluster::SnapshotMessage message) {
    if (closed_) return;
    ++num_received_;
    received_messages_.push_back(std::move(message));
    on_ready_();
  }

  void StartIdleTimer() {
    transfer_.receiver_process.After(
        transfer_.options.stream_timeout,
        [self = shared_from_this(), num_received_before = num_received_] {
          if (self->closed_) return;
          if (self->num_received_ != num_received_before) return self->StartIdleTimer();
          self->transfer_.world.coverage.Hit(CoveragePoint::kSnapshotStreamBroken);
          self->Receive(cluster::SnapshotEnd{absl::UnavailableError("the connection was lost")});
        });
  }

  const SnapshotTransfer transfer_;
  const std::function<void()> on_ready_;  // Must not be called once the stream is closed.
  group::SnapshotPosition position_;      // Position of the next chunk to send.
  std::deque<cluster::SnapshotMessage> received_messages_;
  uint64_t num_received_ = 0;
  bool last_poll_returned_chunk_ = false;
  bool closed_ = false;
};

class SimulatedSnapshotStream final : public cluster::SnapshotStream {
 public:
  explicit SimulatedSnapshotStream(std::shared_ptr<SnapshotConnection> connection)
      : connection_(std::move(connection)) {}
  ~SimulatedSnapshotStream() override { connection_->Close(); }

  std::optional<cluster::SnapshotMessage> Poll() override { return connection_->Poll(); }

 private:
  const std::shared_ptr<SnapshotConnection> connection_;
};

}  // namespace

std::unique_ptr<cluster::SnapshotStream> StartSnapshotTransfer(
    SnapshotTransfer transfer, const cluster::SnapshotRequest& request,
    std::function<void()> on_ready) {
  auto connection = std::make_shared<SnapshotConnection>(std::move(transfer), std::move(on_ready));
  connection->Open(request);
  return std::make_unique<SimulatedSnapshotStream>(std::move(connection));
}

}  // namespace synod::sim
