#include "tests/sim/node/snapshot_receiver.h"

#include <utility>

namespace synod::sim {
namespace {

constexpr int kMaxFetchAttempts = 5;  // Same as in node::SnapshotReceiver.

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

void SnapshotReceiver::Fetch(NodeId from, Slot at_least, Done done) {
  done_ = std::move(done);
  from_ = from;
  at_least_ = at_least;
  attempts_ = 0;
  download_.reset();
  const auto& incoming = directories_->incoming();
  // The snapshot left by an earlier fetch may be too old.
  if (incoming && incoming->descriptor.slot < at_least) {
    if (absl::Status status = directories_->Discard(); !status.ok()) return End(status);
  }
  StartAttempt();
}

void SnapshotReceiver::StartAttempt() {
  const auto& incoming = directories_->incoming();
  if (incoming && incoming->complete) return End(absl::OkStatus());
  if (attempts_++ == kMaxFetchAttempts) return End(last_error_);
  SnapshotRequest request{{options_.self, process_.boot_id(), ++stream_}, at_least_, {}};
  if (incoming) {
    const storage::SnapshotDescriptor descriptor = incoming->descriptor;
    // The download is kept across attempts to avoid rereading the data already received.
    if (download_ == nullptr) {
      if (absl::Status status = Start(descriptor); !status.ok()) return End(status);
    }
    const auto next = download_->next();
    if (!next) return OnEnd(absl::OkStatus());
    request.from = {descriptor.id(), static_cast<uint32_t>(next->file), next->offset};
    if (next->file > 0) {
      world_.coverage.Hit(attempts_ == 1 ? CoveragePoint::kDownloadResumedLater
                                         : CoveragePoint::kDownloadResumed);
    }
  }
  snapshot_ = request.from.snapshot;
  send_request_(from_, request);
  ArmTimeout();
}

void SnapshotReceiver::ArmTimeout() {
  process_.After(options_.stream_timeout, [this, stream = stream_, pieces = pieces_] {
    if (!done_ || stream != stream_) return;
    if (pieces != pieces_) return ArmTimeout();
    world_.coverage.Hit(CoveragePoint::kSnapshotStreamBroken);
    Retry(absl::UnavailableError("snapshot stream timed out"));
  });
}

void SnapshotReceiver::Retry(const absl::Status& status) {
  last_error_ = status;
  if (absl::IsNotFound(status)) {
    download_.reset();
    world_.coverage.Hit(CoveragePoint::kSnapshotExpired);
    if (absl::Status discarded = directories_->Discard(); !discarded.ok()) return End(discarded);
  } else if (!absl::IsUnavailable(status) && !absl::IsDataLoss(status)) {
    return End(status);
  }
  StartAttempt();
}

void SnapshotReceiver::End(const absl::Status& status) {
  ++stream_;
  download_.reset();
  std::exchange(done_, nullptr)(status);
}

absl::Status SnapshotReceiver::Start(const storage::SnapshotDescriptor& descriptor) {
  auto started = storage::SnapshotDownload::Start(env_, directories_, descriptor);
  if (!started.ok()) return started.status();
  download_ = *std::move(started);
  return absl::OkStatus();
}

absl::Status SnapshotReceiver::On(const SnapshotBegin& begin) {
  const auto descriptor = storage::SnapshotDescriptor::Parse(begin.descriptor);
  if (!descriptor.ok()) return descriptor.status();
  if (descriptor->cluster != options_.cluster || descriptor->slot < at_least_ ||
      (snapshot_ != 0 && snapshot_ != descriptor->id())) {
    return absl::InvalidArgumentError("received snapshot does not match the request");
  }
  snapshot_ = descriptor->id();
  return download_ == nullptr ? Start(*descriptor) : absl::OkStatus();
}

absl::Status SnapshotReceiver::On(const SnapshotChunk& chunk) {
  absl::Status status = download_->Write(snapshot_, {chunk.file, chunk.offset}, chunk.data);
  if (absl::IsDataLoss(status)) world_.coverage.Hit(CoveragePoint::kCorruptFileRejected);
  return status;
}

void SnapshotReceiver::OnEnd(const absl::Status& status) {
  if (!status.ok()) return Retry(status);
  if (download_ == nullptr || download_->next()) {
    return Retry(absl::UnavailableError("snapshot stream ended prematurely"));
  }
  if (absl::Status finished = download_->Finish(); !finished.ok()) return Retry(finished);
  End(absl::OkStatus());
}

void SnapshotReceiver::Receive(const SnapshotPiece& piece) {
  if (!done_ || piece.stream.boot_id != process_.boot_id() || piece.stream.number != stream_)
    return;
  ++pieces_;
  if (const auto* end = std::get_if<SnapshotEnd>(&piece.body)) return OnEnd(end->status);
  const auto* chunk = std::get_if<SnapshotChunk>(&piece.body);
  const absl::Status status =
      chunk != nullptr ? On(*chunk) : On(std::get<SnapshotBegin>(piece.body));
  if (!status.ok()) Retry(status);
}

}  // namespace synod::sim
