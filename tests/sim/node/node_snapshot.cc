// Sends, fetches, and installs snapshots for the simulated node. In production, node::Node and
// cluster::SnapshotReceiver do this on their own threads.
#include <algorithm>
#include <optional>
#include <utility>
#include <variant>

#include "absl/strings/match.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

std::string SnapshotsDir() {
  return Concat(kDataDir, "/snapshots");
}

}  // namespace

void Node::StartSnapshots() {
  SnapshotSender::Options sender_options;
  sender_options.store = {SnapshotsDir(), kCluster, options_.snapshot.chunk_bytes,
                          options_.snapshot.idle_timeout, options_.snapshot.idle_timeout};
  sender_options.mean_chunk_interval = options_.snapshot.mean_chunk_interval;
  boot_->snapshot_sender = std::make_unique<SnapshotSender>(
      process_, &clock_, &storage_.disk(),
      [this](const std::string& dir) { return Checkpoint(dir); }, std::move(sender_options),
      snapshot_random_.Fork(), [this](SnapshotPiece piece) { return SendPiece(std::move(piece)); });
  boot_->snapshot_receiver = std::make_unique<SnapshotReceiver>(
      world_, process_, &storage_.disk(), boot_->storage.directories.get(),
      SnapshotReceiver::Options{id(), kCluster, options_.snapshot.stream_timeout},
      [this](NodeId sender, const SnapshotRequest& request) { RequestSnapshot(sender, request); });
}

absl::StatusOr<Slot> Node::Checkpoint(const std::string& dir) {
  if (IsInjected(Bug::kMixedSnapshot) || IsInjected(Bug::kLossySnapshot))
    return CheckpointWithBug(dir);
  return boot_->group->applier().Checkpoint(dir);
}

void Node::RequestSnapshot(NodeId sender, const SnapshotRequest& request) {
  Node& sender_node = *nodes_[sender.value() - 1];
  network_.SendBulk(id(), sender, [&sender_node, request] {
    sender_node.process_.After(absl::ZeroDuration(), [&sender_node, request] {
      if (sender_node.HasJoined()) sender_node.boot_->snapshot_sender->Serve(request);
    });
  });
}

bool Node::SendPiece(SnapshotPiece piece) {
  Node& receiver = *nodes_[piece.stream.receiver.value() - 1];
  if (std::holds_alternative<SnapshotChunk>(piece.body)) RunSnapshotHook(SnapshotStage::kSent);
  return network_.SendBulk(id(), receiver.id(), [&receiver, piece = std::move(piece)]() mutable {
    receiver.process_.After(absl::ZeroDuration(), [&receiver, piece = std::move(piece)] {
      if (receiver.HasJoined()) receiver.boot_->snapshot_receiver->Receive(piece);
    });
  });
}

void Node::AfterSync(SnapshotStage stage, EventLoop::Action callback) {
  if (IsInjected(Bug::kInstallEarly)) return callback();
  const absl::Duration latency =
      DrawDuration(snapshot_random_, options_.sync_latency * disk_slowdown_);
  process_.After(latency / 2, [this, stage] { RunSnapshotHook(stage); });
  process_.After(latency, [this, then = std::move(callback)]() mutable {
    storage_.disk().Settle();
    then();
  });
}

void Node::RunSnapshotHook(SnapshotStage stage) {
  std::function<bool()>& armed_hook = snapshot_hooks_[static_cast<size_t>(stage)];
  if (!armed_hook) return;
  const std::function<bool()> hook = std::exchange(armed_hook, nullptr);
  if (!hook()) armed_hook = hook;
}

std::string Node::CorruptState(Damage damage, Random random) {
  std::string location = storage_.disk().CorruptUnder(damage, kDataDir, random);
  state_corrupted_since_open_ =
      state_corrupted_since_open_ ||
      (!location.empty() && !absl::StartsWith(location, SnapshotsDir() + "/"));
  return location;
}

std::string Node::CorruptSnapshot(SnapshotStage stage, Damage damage, Random random) {
  const storage::StateDirectories& directories = *boot_->storage.directories;
  std::string dir = directories.incoming_dir();
  if (stage == SnapshotStage::kSent) dir = SnapshotsDir();
  if (stage == SnapshotStage::kSwapped) dir = directories.active_dir();
  return storage_.disk().CorruptUnder(damage, dir, random);
}

void Node::FetchSnapshot(const paxos::SnapshotFetch& fetch) {
  boot_->fetching = true;
  process_.After(absl::ZeroDuration(), [this, fetch] { StartFetch(fetch); });
}

void Node::StartFetch(const paxos::SnapshotFetch& fetch) {
  // A snapshot taken before this node was added would make the node conclude that it is not a
  // member. In production, a joining process queries its membership first
  // (services/node/bootstrap.h).
  const std::optional<Slot> member_since = observer_.MemberSince(id());
  if (!member_since) return EndFetch({});
  Slot min_slot = std::max(fetch.min_slot, *member_since);
  if (IsInjected(Bug::kInstallOlder)) min_slot = std::max(Slot(1), *member_since);
  boot_->snapshot_receiver->Fetch(fetch.from, min_slot, [this](const absl::Status& status) {
    if (!status.ok()) {
      world_.coverage.Hit(CoveragePoint::kFetchFailed);
      return EndFetch({});
    }
    AfterSync(SnapshotStage::kDownloaded, [this] { InstallSnapshot(); });
  });
}

// Mirrors the installation steps of cluster::SnapshotReceiver.
void Node::InstallSnapshot() {
  const Slot slot = boot_->storage.directories->incoming()->descriptor.slot;
  world_.Record(id(), "fetched", {{"slot", slot.value()}});
  auto state = storage_.OpenIncoming(boot_->storage);
  if (!state.ok()) {
    world_.coverage.Hit(CoveragePoint::kCorruptSnapshotRejected);
    return AbortInstall();
  }
  group::Applier& applier = boot_->group->applier();
  if (applier.Pause() >= slot && !IsInjected(Bug::kInstallOlder)) {
    // The state caught up during the download and must not be rolled back.
    applier.Resume();
    world_.coverage.Hit(CoveragePoint::kSnapshotObsolete);
    return AbortInstall();
  }
  if (IsInjected(Bug::kTruncateAfterSwap)) return ReplaceState(*std::move(state));
  if (IsInjected(Bug::kInstallEarly)) {
    boot_->log_writer->TruncateDurably(slot, [] {});
    return ReplaceState(*std::move(state));
  }
  boot_->log_writer->TruncateDurably(
      slot, [this, state = *std::move(state)]() mutable { ReplaceState(std::move(state)); });
}

void Node::ReplaceState(std::shared_ptr<group::State> state) {
  const Slot slot = state->machine->applied();
  auto configurations = paxos::ConfigurationHistory::Parse(state->machine->configurations());
  if (!configurations.ok()) return OnStorageError(configurations.status());
  world_.Record(id(), "install", {{"slot", slot.value()}});
  observer_.OnInstalled(id(), slot);
  observer_.OnDurableState(id(), slot);
  if (auto status = boot_->group->applier().Replace(std::move(state)); !status.ok()) {
    return OnStorageError(status);
  }
  process_.After(DrawDuration(snapshot_random_, options_.snapshot.read_drain_time),
                 [this, slot, configurations = *std::move(configurations)]() mutable {
                   SwapDirectories(slot, std::move(configurations));
                 });
}

void Node::SwapDirectories(Slot slot, paxos::ConfigurationHistory configurations) {
  const absl::Status status = storage_.SwapDirectories(boot_->storage);
  if (!status.ok()) return OnStorageError(status);
  AfterSync(SnapshotStage::kSwapped,
            [this, slot, configurations = std::move(configurations)]() mutable {
              installed_snapshot_slot_ = slot;
              if (IsInjected(Bug::kTruncateAfterSwap)) {
                process_.After(absl::Seconds(1),
                               [this, slot] { boot_->log_writer->TruncateDurably(slot, [] {}); });
              }
              world_.coverage.Hit(CoveragePoint::kSnapshotInstalled);
              EndFetch({slot, std::move(configurations)});
            });
}

void Node::AbortInstall() {
  boot_->storage.directories->Discard().IgnoreError();
  AfterSync(SnapshotStage::kSwapped, [this] { EndFetch({}); });
}

void Node::EndFetch(group::FetchResult result) {
  boot_->fetching = false;
  boot_->group->OnFetchDone(std::move(result));
}

// Checks that the log is truncated through the slot of the installed snapshot.
void Node::CheckTruncation() {
  const Slot truncated_through = boot_->storage.log->State().truncated_through;
  if (boot_->storage.state->Get()->machine->applied() >= installed_snapshot_slot_ &&
      truncated_through < installed_snapshot_slot_) {
    world_.verdict.Fail(Concat("S1: node ", id(), " has a snapshot of slot ",
                               installed_snapshot_slot_,
                               " and a log that is truncated only through ", truncated_through));
  }
}

}  // namespace synod::sim
