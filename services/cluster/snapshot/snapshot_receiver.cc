#include "services/cluster/snapshot/snapshot_receiver.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "services/node/disk/data_dir.h"

namespace synod::cluster {
namespace {

// Maximum number of download attempts before the replica tries another member. Broken connections
// and corrupt files cause a retry.
constexpr int kMaxDownloadAttempts = 5;

// A download is aborted if no data arrives for this long. The sender may still be creating a large
// snapshot. It retains that snapshot, so a later attempt can fetch it.
constexpr absl::Duration kDownloadStallTimeout = absl::Seconds(30);

// Maximum time to wait for reads of the old state to finish.
constexpr absl::Duration kReaderDrainTimeout = absl::Seconds(60);
constexpr absl::Duration kReaderPollInterval = absl::Milliseconds(5);

}  // namespace

absl::StatusOr<Slot> SnapshotReceiver::Fetch(peers::Callee sender, Slot min_slot) {
  if (is_cancelled()) return absl::CancelledError("the node is shutting down");
  if (auto status = Download(sender, min_slot); !status.ok()) return status;
  return Install();
}

absl::Status SnapshotReceiver::Download(peers::Callee sender, Slot min_slot) {
  const auto& incoming = deps_.directories->incoming();
  // A snapshot left by an earlier attempt may now be too old.
  if (incoming && incoming->descriptor.slot < min_slot) {
    if (auto status = deps_.directories->Discard(); !status.ok()) return status;
  }
  // Reused across attempts to avoid rereading the files that have already been downloaded.
  std::unique_ptr<storage::SnapshotDownload> download;
  absl::Status status;
  for (int i = 0; i < kMaxDownloadAttempts; ++i) {
    if (incoming && incoming->complete) return absl::OkStatus();
    status = DownloadRemaining(sender, min_slot, download);
    if (absl::IsNotFound(status)) {
      download.reset();
      if (auto discarded = deps_.directories->Discard(); !discarded.ok()) return discarded;
    } else if (!absl::IsUnavailable(status) && !absl::IsDataLoss(status) && !status.ok()) {
      return status;
    }
  }
  return status;
}

absl::Status SnapshotReceiver::DownloadRemaining(
    peers::Callee sender, Slot min_slot, std::unique_ptr<storage::SnapshotDownload>& download) {
  peers::SnapshotRequest request{min_slot, {}};
  const auto& incoming = deps_.directories->incoming();
  const auto start_download = [&](const storage::SnapshotDescriptor& descriptor) -> absl::Status {
    auto started = storage::SnapshotDownload::Start(storage::Env::Posix(), deps_.directories,
                                                    descriptor, [this] { return is_cancelled(); });
    if (!started.ok()) return started.status();
    download = *std::move(started);
    return absl::OkStatus();
  };
  if (incoming) {
    const storage::SnapshotDescriptor descriptor = incoming->descriptor;
    if (download == nullptr) {
      if (auto status = start_download(descriptor); !status.ok()) return status;
    }
    if (const auto next = download->next()) {
      request.start_position = {descriptor.id(), static_cast<uint32_t>(next->file), next->offset};
    } else {
      return download->Finish();
    }
  }
  uint64_t id = request.start_position.snapshot_id;
  peers::SnapshotSink sink;
  sink.begin = [&](absl::string_view bytes) -> absl::Status {
    auto descriptor = storage::SnapshotDescriptor::Parse(bytes);
    if (!descriptor.ok()) return descriptor.status();
    if (descriptor->cluster != cluster_ || descriptor->slot < min_slot ||
        (id != 0 && id != descriptor->id())) {
      return absl::InvalidArgumentError("received snapshot does not match the request");
    }
    id = descriptor->id();
    deps_.logger->Info("fetching a snapshot")
        .With("from", HexId(sender.member))
        .With("slot", descriptor->slot)
        .With("bytes", descriptor->TotalBytes());
    const absl::Status status =
        download == nullptr ? start_download(*descriptor) : absl::OkStatus();
    RecordProgress();
    return status;
  };
  sink.write = [&](uint32_t file, uint64_t offset, absl::string_view data) -> absl::Status {
    const absl::Status status = download->Write(id, {file, offset}, data);
    RecordProgress();
    return status;
  };
  if (auto status = StreamSnapshot(sender, request, sink); !status.ok()) return status;
  if (download == nullptr || download->next()) {
    return absl::UnavailableError("snapshot stream ended prematurely");
  }
  return download->Finish();
}

absl::Status SnapshotReceiver::StreamSnapshot(peers::Callee sender,
                                              const peers::SnapshotRequest& request,
                                              const peers::SnapshotSink& sink) {
  RecordProgress();
  bool stalled = false;
  const absl::Status status = peers::FetchSnapshot(sender, request, sink, [&] {
    stalled = deps_.clock->Monotonic() - last_progress_time_ >= kDownloadStallTimeout;
    return stalled || is_cancelled();
  });
  if (!stalled) return status;
  return absl::DeadlineExceededError(
      absl::StrCat("no snapshot data received for ", absl::FormatDuration(kDownloadStallTimeout)));
}

absl::StatusOr<Slot> SnapshotReceiver::Install() {
  storage::StateDirectories& directories = *deps_.directories;
  const Slot slot = directories.incoming()->descriptor.slot;
  const std::weak_ptr<group::State> old_state = deps_.state->Get();
  absl::Status status = ReplaceState(slot);
  if (!status.ok()) {
    // On shutdown, keep the files so that the next startup can resume the installation.
    if (!absl::IsCancelled(status)) directories.Discard().IgnoreError();
    return status;
  }
  // The node now serves the new state, so the installation cannot be rolled back.
  const absl::Duration deadline = deps_.clock->Monotonic() + kReaderDrainTimeout;
  while (!old_state.expired() && deps_.clock->Monotonic() < deadline)
    absl::SleepFor(kReaderPollInterval);
  if (status = directories.Install(); !status.ok()) {
    fatal_("installing a snapshot", status);
    return status;
  }
  deps_.logger->Info("snapshot installed").With("slot", slot);
  return slot;
}

absl::Status SnapshotReceiver::ReplaceState(Slot slot) {
  // Transfer checksums do not detect corruption that was already on the sender's disk, so verify
  // every block.
  auto state =
      OpenVerifiedState(deps_.directories->incoming_dir(), [this] { return is_cancelled(); });
  if (!state.ok()) return state.status();
  if (const Slot applied = (*state)->machine->applied(); applied != slot) {
    return absl::DataLossError(absl::StrCat("snapshot slot mismatch: the descriptor has slot ",
                                            slot.value(), ", the state has slot ",
                                            applied.value()));
  }
  const Slot applied = deps_.applier->Pause();
  absl::Status status =
      applied < slot
          ? ReplaceWhilePaused(*std::move(state))
          : absl::FailedPreconditionError("the state has caught up without the snapshot");
  if (!status.ok()) deps_.applier->Resume();
  return status;
}

// Truncates the log only when nothing else can fail. If the old state were kept after the
// truncation, a crash could lose its unflushed slots.
absl::Status SnapshotReceiver::ReplaceWhilePaused(std::shared_ptr<group::State> state) {
  const auto configurations = paxos::ConfigurationHistory::Parse(state->machine->configurations());
  if (!configurations.ok()) return configurations.status();
  if (auto status = truncate_log_(state->machine->applied()); !status.ok()) return status;
  return deps_.applier->Replace(std::move(state));
}

}  // namespace synod::cluster
