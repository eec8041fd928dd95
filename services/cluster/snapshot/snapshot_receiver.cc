#include "services/cluster/snapshot/snapshot_receiver.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"

namespace synod::cluster {
namespace {

// Maximum time to wait for reads of the old state to finish.
constexpr absl::Duration kReaderDrainTimeout = absl::Seconds(60);
constexpr absl::Duration kReaderPollInterval = absl::Milliseconds(5);

}  // namespace

SnapshotReceiver::SnapshotReceiver(const Deps& deps, std::unique_ptr<group::Worker> worker,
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
  result_ = std::move(result);
  fetcher_.reset();
  step_.store(Step::kFinish);
}

}  // namespace synod::cluster
