#include "tests/sim/node/snapshot_receiver.h"

#include <utility>

namespace synod::sim {
namespace {

constexpr int kMaxFetchAttempts = 5;  // Same as in cluster::SnapshotReceiver.

}  // namespace

SnapshotReceiver::SnapshotReceiver(World& world, Process& process, storage::Env* env,
                                   storage::StateDirectories* directories, Options options,
                                   SendRequest send_request)
    : world_(world),
      process_(process),
      env_(env),
      directories_(directories),
      options_(options),
      send_request_(std::move(send_request)) {}

void SnapshotReceiver::Fetch(NodeId sender, Slot min_slot, DoneCallback done) {
  done_ = std::move(done);
  sender_ = sender;
  min_slot_ = min_slot;
  attempts_ = 0;
  download_.reset();
  const auto& incoming = directories_->incoming();
  // The snapshot left by an earlier fetch may be too old.
  if (incoming && incoming->descriptor.slot < min_slot) {
    if (absl::Status status = directories_->Discard(); !status.ok()) return FinishFetch(status);
  }
  StartAttempt();
}

void SnapshotReceiver::StartAttempt() {
  const auto& incoming = directories_->incoming();
  if (incoming && incoming->complete) return FinishFetch(absl::OkStatus());
  if (attempts_++ == kMaxFetchAttempts) return FinishFetch(last_error_);
  SnapshotRequest request{{options_.self, process_.boot_id(), ++stream_number_}, min_slot_, {}};
  if (incoming) {
    const storage::SnapshotDescriptor descriptor = incoming->descriptor;
    // The download is kept across attempts to avoid rereading the data already received.
    if (download_ == nullptr) {
      if (absl::Status status = StartDownload(descriptor); !status.ok()) return FinishFetch(status);
    }
    const auto next = download_->next();
    if (!next) return OnEnd(absl::OkStatus());
    request.start_position = {descriptor.id(), static_cast<uint32_t>(next->file), next->offset};
    if (next->file > 0) {
      world_.coverage.Hit(attempts_ == 1 ? CoveragePoint::kDownloadResumedLater
                                         : CoveragePoint::kDownloadResumed);
    }
  }
  snapshot_id_ = request.start_position.snapshot_id;
  send_request_(sender_, request);
  ArmTimeout();
}

void SnapshotReceiver::ArmTimeout() {
  process_.After(options_.stream_timeout,
                 [this, stream = stream_number_, pieces = pieces_received_] {
                   if (!done_ || stream != stream_number_) return;
                   if (pieces != pieces_received_) return ArmTimeout();
                   world_.coverage.Hit(CoveragePoint::kSnapshotStreamBroken);
                   Retry(absl::UnavailableError("snapshot stream timed out"));
                 });
}

void SnapshotReceiver::Retry(const absl::Status& status) {
  last_error_ = status;
  if (absl::IsNotFound(status)) {
    download_.reset();
    world_.coverage.Hit(CoveragePoint::kSnapshotExpired);
    if (absl::Status discard_status = directories_->Discard(); !discard_status.ok())
      return FinishFetch(discard_status);
  } else if (!absl::IsUnavailable(status) && !absl::IsDataLoss(status)) {
    return FinishFetch(status);
  }
  StartAttempt();
}

void SnapshotReceiver::FinishFetch(const absl::Status& status) {
  ++stream_number_;
  download_.reset();
  std::exchange(done_, nullptr)(status);
}

absl::Status SnapshotReceiver::StartDownload(const storage::SnapshotDescriptor& descriptor) {
  auto new_download = storage::SnapshotDownload::Start(env_, directories_, descriptor);
  if (!new_download.ok()) return new_download.status();
  download_ = *std::move(new_download);
  return absl::OkStatus();
}

absl::Status SnapshotReceiver::OnBegin(const SnapshotBegin& begin) {
  const auto descriptor = storage::SnapshotDescriptor::Parse(begin.descriptor);
  if (!descriptor.ok()) return descriptor.status();
  if (descriptor->cluster != options_.cluster || descriptor->slot < min_slot_ ||
      (snapshot_id_ != 0 && snapshot_id_ != descriptor->id())) {
    return absl::InvalidArgumentError("received snapshot does not match the request");
  }
  snapshot_id_ = descriptor->id();
  return download_ == nullptr ? StartDownload(*descriptor) : absl::OkStatus();
}

absl::Status SnapshotReceiver::OnChunk(const SnapshotChunk& chunk) {
  absl::Status status = download_->Write(snapshot_id_, {chunk.file, chunk.offset}, chunk.data);
  if (absl::IsDataLoss(status)) world_.coverage.Hit(CoveragePoint::kCorruptFileRejected);
  return status;
}

void SnapshotReceiver::OnEnd(const absl::Status& status) {
  if (!status.ok()) return Retry(status);
  if (download_ == nullptr || download_->next()) {
    return Retry(absl::UnavailableError("snapshot stream ended prematurely"));
  }
  if (absl::Status finish_status = download_->Finish(); !finish_status.ok())
    return Retry(finish_status);
  FinishFetch(absl::OkStatus());
}

void SnapshotReceiver::Receive(const SnapshotPiece& piece) {
  if (!done_ || piece.stream.boot_id != process_.boot_id() || piece.stream.number != stream_number_)
    return;
  ++pieces_received_;
  if (const auto* end = std::get_if<SnapshotEnd>(&piece.body)) return OnEnd(end->status);
  const auto* chunk = std::get_if<SnapshotChunk>(&piece.body);
  const absl::Status status =
      chunk != nullptr ? OnChunk(*chunk) : OnBegin(std::get<SnapshotBegin>(piece.body));
  if (!status.ok()) Retry(status);
}

}  // namespace synod::sim
