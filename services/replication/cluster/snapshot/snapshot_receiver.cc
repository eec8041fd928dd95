#include "services/replication/cluster/snapshot/snapshot_receiver.h"

#include <utility>
#include <variant>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/repair_reads.h"

namespace synod::cluster {
namespace {

// Maximum number of attempts to download a snapshot from one member. After that, the fetch fails
// and the replica tries another member.
constexpr int kMaxDownloadAttempts = 5;

// Maximum time to wait for reads of the old state to finish.
constexpr absl::Duration kReaderDrainTimeout = absl::Seconds(60);
constexpr absl::Duration kReaderPollInterval = absl::Milliseconds(5);

}  // namespace

SnapshotFetcher::SnapshotFetcher(const paxos::SnapshotFetch& fetch, Deps deps)
    : fetch_(fetch), deps_(std::move(deps)) {}

absl::Duration SnapshotFetcher::RunOnce() {
  if (stream_ == nullptr) {
    StartAttempt();
  } else if (const std::optional<SnapshotMessage> message = stream_->Poll(); !message) {
    const absl::Duration remaining = stall_deadline_ - deps_.clock->Monotonic();
    if (remaining > absl::ZeroDuration()) return remaining;
    EndAttempt(absl::DeadlineExceededError(
        absl::StrCat("no snapshot data received for ", absl::FormatDuration(kStallTimeout))));
  } else if (const auto* begin = std::get_if<SnapshotBegin>(&*message)) {
    if (auto status = OnBegin(*begin); !status.ok()) EndAttempt(status);
  } else if (const auto* chunk = std::get_if<SnapshotChunk>(&*message)) {
    auto status = download_->Write(snapshot_id_, {chunk->file, chunk->offset}, chunk->data);
    if (!status.ok()) EndAttempt(status);
  } else {
    EndAttempt(OnEnd(std::get<SnapshotEnd>(*message)));
  }
  // Restart the stall timeout after the message has been handled, so that a slow local disk is not
  // mistaken for a stalled sender.
  stall_deadline_ = deps_.clock->Monotonic() + kStallTimeout;
  return absl::ZeroDuration();
}

void SnapshotFetcher::StartAttempt() {
  ++attempts_;
  const std::optional<storage::IncomingSnapshot>& incoming = directories().incoming();
  // Discard a snapshot left over from an earlier fetch if it is too old by now.
  if (incoming && incoming->descriptor.slot < fetch_.min_slot) {
    if (auto status = directories().Discard(); !status.ok()) return EndAttempt(status);
  }
  SnapshotRequest request{fetch_.min_slot, {}};
  if (incoming) {
    if (incoming->complete) return EndAttempt(absl::OkStatus());
    const storage::SnapshotDescriptor descriptor = incoming->descriptor;
    if (auto status = StartDownload(descriptor); !status.ok()) return EndAttempt(status);
    const std::optional<storage::SnapshotPosition> next = download_->next();
    if (!next) return EndAttempt(download_->Finish());
    request.start_position = {descriptor.id(), static_cast<uint32_t>(next->file), next->offset};
  }
  snapshot_id_ = request.start_position.snapshot_id;
  stream_ = deps_.peers->OpenSnapshot(fetch_.from, request, deps_.on_ready);
}

void SnapshotFetcher::EndAttempt(const absl::Status& status) {
  stream_.reset();
  if (absl::IsNotFound(status)) {
    // The sender has deleted the snapshot, so the download must start over.
    download_.reset();
    if (auto discard_status = directories().Discard(); !discard_status.ok()) {
      result_ = discard_status;
      return;
    }
  }
  const bool is_retryable =
      absl::IsNotFound(status) || absl::IsUnavailable(status) || absl::IsDataLoss(status);
  if (!is_retryable || attempts_ == kMaxDownloadAttempts) result_ = status;
}

absl::Status SnapshotFetcher::StartDownload(const storage::SnapshotDescriptor& descriptor) {
  if (download_ != nullptr) return absl::OkStatus();
  ASSIGN_OR_RETURN(download_,
                   storage::SnapshotDownload::Start(deps_.state_storage.env, &directories(),
                                                    descriptor, deps_.is_cancelled));
  return absl::OkStatus();
}

absl::Status SnapshotFetcher::OnBegin(const SnapshotBegin& begin) {
  ASSIGN_OR_RETURN(const auto descriptor, storage::SnapshotDescriptor::Parse(begin.descriptor));
  const bool has_id_changed = snapshot_id_ != 0 && snapshot_id_ != descriptor.id();
  if (descriptor.cluster != deps_.state_storage.cluster || descriptor.slot < fetch_.min_slot ||
      has_id_changed) {
    return absl::InvalidArgumentError("received snapshot does not match the request");
  }
  snapshot_id_ = descriptor.id();
  deps_.logger->Info("fetching a snapshot")
      .With("from", fetch_.from)
      .With("slot", descriptor.slot)
      .With("bytes", descriptor.TotalBytes());
  return StartDownload(descriptor);
}

absl::Status SnapshotFetcher::OnEnd(const SnapshotEnd& end) {
  if (!end.status.ok()) return end.status;
  if (download_ == nullptr || download_->next()) {
    return absl::UnavailableError("snapshot stream ended prematurely");
  }
  return download_->Finish();
}

SnapshotReceiver::SnapshotReceiver(const Deps& deps, std::unique_ptr<Worker> worker,
                                   Callbacks callbacks)
    : deps_(deps), callbacks_(std::move(callbacks)), worker_(std::move(worker)) {}

void SnapshotReceiver::Start() {
  worker_->Start([this] { return RunOnce(); });
}

void SnapshotReceiver::Stop() {
  Cancel();
  worker_->Stop();
  fetcher_.reset();  // Close the stream before the peer connections are destroyed.
  new_state_.reset();
}

void SnapshotReceiver::Fetch(const paxos::SnapshotFetch& fetch) {
  SYNOD_CHECK(step() == Step::kIdle) << "a snapshot is already being fetched";
  fetch_ = fetch;
  step_.store(Step::kDownload);
  worker_->Wake();
}

void SnapshotReceiver::Cancel() {
  cancelled_.store(true);
  worker_->Wake();
}

absl::Duration SnapshotReceiver::RunOnce() {
  switch (step()) {
    case Step::kIdle:
    case Step::kTruncateLog:
      return absl::InfiniteDuration();
    case Step::kDownload:
      return Download();
    case Step::kVerify:
      if (auto status = VerifyAndPauseApplier(); !status.ok()) {
        RejectSnapshot(status);
        break;
      }
      // Truncate the log only after the snapshot has passed all checks. The old state may have
      // applied slots that are not flushed yet and are durable only in the log. If the snapshot
      // were rejected after the truncation, a crash could lose those slots.
      step_.store(Step::kTruncateLog);
      deps_.log_writer->TruncateDurably(new_state_->machine->applied(), [this] {
        step_.store(Step::kReplaceState);
        worker_->Wake();
      });
      break;
    case Step::kReplaceState:
      ReplaceState();
      break;
    case Step::kSwapDirectories:
      return SwapDirectories();
    case Step::kFinish: {
      // Copy the request, because the next Fetch() may overwrite it while `on_done` is running.
      const paxos::SnapshotFetch fetch = fetch_;
      step_.store(Step::kIdle);
      callbacks_.on_done(fetch, result_);
      break;
    }
  }
  return absl::ZeroDuration();
}

absl::Duration SnapshotReceiver::Download() {
  if (cancelled_.load()) {
    SetResult(absl::CancelledError("the node is shutting down"));
    return absl::ZeroDuration();
  }
  const MonotonicTime retry_time = retries_[fetch_.from].time;
  if (const MonotonicTime now = deps_.clock->Monotonic(); now < retry_time) return retry_time - now;
  // The download would reuse the directory of the old state, whose engine accesses files by path.
  if (!old_state_.expired()) {
    SetResult(absl::FailedPreconditionError(
        "the state that the previous snapshot replaced is still in use"));
    return absl::ZeroDuration();
  }
  if (!fetcher_) {
    fetcher_.emplace(fetch_, SnapshotFetcher::Deps{deps_.state_storage, deps_.peers, deps_.logger,
                                                   deps_.clock, [this] { worker_->Wake(); },
                                                   [this] { return cancelled_.load(); }});
  }
  const absl::Duration delay = fetcher_->RunOnce();
  if (!fetcher_->result()) return delay;
  if (fetcher_->result()->ok()) {
    fetcher_.reset();
    step_.store(Step::kVerify);
  } else {
    SetResult(*fetcher_->result());
  }
  return absl::ZeroDuration();
}

absl::Status SnapshotReceiver::VerifyAndPauseApplier() {
  const storage::StateDirectories& directories = *deps_.state_storage.directories;
  // Verify every database block, because the checksums used during the transfer cannot detect
  // corruption on the sender's disk.
  ASSIGN_OR_RETURN(auto state,
                   deps_.state_storage.store->OpenVerified(directories.incoming_dir(),
                                                           [this] { return cancelled_.load(); }));
  const kv::StateMachine& machine = *state->machine;
  const Slot slot = directories.incoming()->descriptor.slot;
  if (machine.applied() != slot) {
    return absl::DataLossError(absl::StrCat("snapshot slot mismatch: the descriptor has slot ",
                                            slot.value(), ", the state has slot ",
                                            machine.applied().value()));
  }
  RETURN_IF_ERROR(paxos::ConfigurationHistory::Parse(machine.configurations()).status());
  // Repair damaged values now, because the old state may have the only good copies.
  state->machine->SetDamageHandler(deps_.verification_handler);
  for (kv::ScrubCursor cursor; !cursor.is_done;) {
    if (cancelled_.load()) return absl::CancelledError("the node is shutting down");
    RETURN_IF_ERROR(kv::ScrubValues(*machine.View(), cursor).status());
  }
  state->machine->SetDamageHandler(deps_.damage_handler);
  if (deps_.applier->Pause() >= slot) {
    deps_.applier->Resume();
    return absl::FailedPreconditionError("snapshot no longer needed; the node has caught up");
  }
  new_state_ = std::move(state);
  return absl::OkStatus();
}

void SnapshotReceiver::ReplaceState() {
  old_state_ = deps_.state->Get();
  if (auto status = deps_.applier->Replace(std::move(new_state_)); !status.ok()) {
    deps_.applier->Resume();
    return RejectSnapshot(status);
  }
  drain_deadline_ = deps_.clock->Monotonic() + kReaderDrainTimeout;
  step_.store(Step::kSwapDirectories);
}

absl::Duration SnapshotReceiver::SwapDirectories() {
  if (!old_state_.expired() && deps_.clock->Monotonic() < drain_deadline_) {
    return kReaderPollInterval;
  }
  storage::StateDirectories& directories = *deps_.state_storage.directories;
  const Slot slot = directories.incoming()->descriptor.slot;
  if (auto status = directories.Install(); !status.ok()) {
    callbacks_.fatal("installing a snapshot", status);
    SetResult(status);
  } else {
    deps_.logger->Info("snapshot installed").With("slot", slot);
    SetResult(slot);
  }
  return absl::ZeroDuration();
}

void SnapshotReceiver::RejectSnapshot(const absl::Status& error) {
  // On shutdown, keep the files so that the next startup can resume the installation.
  if (!absl::IsCancelled(error)) deps_.state_storage.directories->Discard().IgnoreError();
  SetResult(error);
}

void SnapshotReceiver::SetResult(absl::StatusOr<Slot> result) {
  if (result.ok()) retries_.clear();
  if (absl::IsDataLoss(result.status())) {
    Retry& retry = retries_[fetch_.from];
    retry.time = deps_.clock->Monotonic() + retry.backoff.delay();  // The first retry is immediate.
    retry.backoff.Increase();
  }
  result_ = std::move(result);
  fetcher_.reset();
  step_.store(Step::kFinish);
}

}  // namespace synod::cluster
