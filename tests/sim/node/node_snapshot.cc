// The part of Node that helps others to catch up, and fetches and installs snapshots: what
// node::Node and node::SnapshotFetch do on their threads.
#include <algorithm>
#include <optional>
#include <utility>
#include <variant>

#include "absl/strings/match.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/say.h"

namespace synod::sim {
namespace {

std::string SnapshotsDir() {
  return Say(kDataDir, "/snapshots");
}

}  // namespace

void Node::StartSnapshots() {
  SnapshotGiver::Options giving;
  giving.store = {SnapshotsDir(), kCluster, options_.snapshot.chunk_bytes, options_.snapshot.keep,
                  options_.snapshot.keep};
  giving.pace = options_.snapshot.pace;
  life_->giver = std::make_unique<SnapshotGiver>(
      process_, &clock_, &storage_.disk(),
      [this](const std::string& dir) { return Checkpoint(dir); }, std::move(giving),
      snapshot_random_.Fork(), [this](SnapshotPiece piece) { return SendPiece(std::move(piece)); });
  life_->taker = std::make_unique<SnapshotTaker>(
      world_, process_, &storage_.disk(), life_->storage.directories.get(),
      SnapshotTaker::Options{id(), kCluster, options_.snapshot.patience},
      [this](NodeId giver, const SnapshotRequest& request) { Ask(giver, request); });
}

absl::StatusOr<Slot> Node::Checkpoint(const std::string& dir) {
  if (Injected(Bug::kMixedSnapshot) || Injected(Bug::kLossySnapshot)) return BendCheckpoint(dir);
  return life_->group->applier().Checkpoint(dir);
}

void Node::Ask(NodeId giver, const SnapshotRequest& request) {
  Node& other = *nodes_[giver.value() - 1];
  network_.Carry(id(), giver, [&other, request] {
    other.process_.After(absl::ZeroDuration(), [&other, request] {
      if (other.Joined()) other.life_->giver->Serve(request);
    });
  });
}

bool Node::SendPiece(SnapshotPiece piece) {
  Node& taker = *nodes_[piece.stream.taker.value() - 1];
  if (std::holds_alternative<SnapshotChunk>(piece.body)) Spring(SnapshotMoment::kGiven);
  return network_.Carry(id(), taker.id(), [&taker, piece = std::move(piece)]() mutable {
    taker.process_.After(absl::ZeroDuration(), [&taker, piece = std::move(piece)] {
      if (taker.Joined()) taker.life_->taker->Take(piece);
    });
  });
}

void Node::AfterSync(SnapshotMoment moment, EventLoop::Action then) {
  if (Injected(Bug::kInstallEarly)) return then();
  const absl::Duration latency =
      DrawDuration(snapshot_random_, options_.sync_latency * disk_slowness_);
  process_.After(latency / 2, [this, moment] { Spring(moment); });
  process_.After(latency, [this, then = std::move(then)]() mutable {
    storage_.disk().Settle();
    then();
  });
}

void Node::Spring(SnapshotMoment moment) {
  std::function<bool()>& trap = traps_[static_cast<size_t>(moment)];
  if (!trap) return;
  const std::function<bool()> spring = std::exchange(trap, nullptr);
  if (!spring()) trap = spring;
}

std::string Node::StrikeState(Damage damage, Random random) {
  std::string place = storage_.disk().StrikeBelow(damage, kDataDir, random);
  state_struck_ =
      state_struck_ || (!place.empty() && !absl::StartsWith(place, SnapshotsDir() + "/"));
  return place;
}

std::string Node::StrikeSnapshot(SnapshotMoment moment, Damage damage, Random random) {
  const storage::StateDirectories& directories = *life_->storage.directories;
  std::string dir = directories.incoming_dir();
  if (moment == SnapshotMoment::kGiven) dir = SnapshotsDir();
  if (moment == SnapshotMoment::kExchanged) dir = directories.current();
  return storage_.disk().StrikeBelow(damage, dir, random);
}

void Node::Fetch(const paxos::SnapshotFetch& fetch) {
  life_->fetching = true;
  process_.After(absl::ZeroDuration(), [this, fetch] { StartFetch(fetch); });
}

void Node::StartFetch(const paxos::SnapshotFetch& fetch) {
  // A snapshot from before this node was a member would tell it that it is none: a process that
  // joins asks first (services/node/joining.h).
  const std::optional<Slot> since = observer_.MemberSince(id());
  if (!since) return EndFetch({});
  Slot at_least = std::max(fetch.at_least, *since);
  if (Injected(Bug::kInstallOlder)) at_least = std::max(Slot(1), *since);
  life_->taker->Fetch(fetch.from, at_least, [this](const absl::Status& status) {
    if (!status.ok()) {
      world_.coverage.Saw(Situation::kFetchFailed);
      return EndFetch({});
    }
    AfterSync(SnapshotMoment::kDownloaded, [this] { Install(); });
  });
}

// As node::SnapshotFetch does it.
void Node::Install() {
  const Slot slot = life_->storage.directories->incoming()->descriptor.slot;
  world_.Note(id(), "fetched", {{"slot", slot.value()}});
  auto state = storage_.OpenIncoming(life_->storage);
  if (!state.ok()) {
    world_.coverage.Saw(Situation::kDamagedSnapshotRefused);
    return GiveUpInstalling();
  }
  group::Applier& applier = life_->group->applier();
  if (applier.Hold() >= slot && !Injected(Bug::kInstallOlder)) {
    // Learned in the meantime: a state never goes back.
    applier.Resume();
    world_.coverage.Saw(Situation::kSnapshotOvertaken);
    return GiveUpInstalling();
  }
  if (Injected(Bug::kTruncateAfterSwap)) return ReplaceState(*std::move(state));
  if (Injected(Bug::kInstallEarly)) {
    life_->log_writer->TruncateDurably(kGroup, slot, [] {});
    return ReplaceState(*std::move(state));
  }
  life_->log_writer->TruncateDurably(kGroup, slot, [this, state = *std::move(state)]() mutable {
    ReplaceState(std::move(state));
  });
}

void Node::ReplaceState(std::shared_ptr<group::State> state) {
  const Slot slot = state->machine->applied();
  auto configurations = paxos::ConfigurationHistory::Parse(state->machine->configurations());
  if (!configurations.ok()) return OnStorageError(configurations.status());
  world_.Note(id(), "install", {{"slot", slot.value()}});
  observer_.OnInstalled(id(), slot);
  observer_.OnDurableState(id(), slot);
  if (auto status = life_->group->applier().Replace(std::move(state)); !status.ok()) {
    return OnStorageError(status);
  }
  process_.After(DrawDuration(snapshot_random_, options_.snapshot.reads_linger),
                 [this, slot, configurations = *std::move(configurations)]() mutable {
                   ExchangeDirectories(slot, std::move(configurations));
                 });
}

void Node::ExchangeDirectories(Slot slot, paxos::ConfigurationHistory configurations) {
  const absl::Status status = storage_.ExchangeDirectories(life_->storage);
  if (!status.ok()) return OnStorageError(status);
  AfterSync(SnapshotMoment::kExchanged,
            [this, slot, configurations = std::move(configurations)]() mutable {
              truncated_for_ = slot;
              if (Injected(Bug::kTruncateAfterSwap)) {
                process_.After(absl::Seconds(1), [this, slot] {
                  life_->log_writer->TruncateDurably(kGroup, slot, [] {});
                });
              }
              world_.coverage.Saw(Situation::kSnapshotInstalled);
              EndFetch({slot, std::move(configurations)});
            });
}

void Node::GiveUpInstalling() {
  life_->storage.directories->Discard().IgnoreError();
  AfterSync(SnapshotMoment::kExchanged, [this] { EndFetch({}); });
}

void Node::EndFetch(group::FetchEnd end) {
  life_->fetching = false;
  life_->group->FetchEnded(std::move(end));
}

// Beside a state that came with a snapshot there must be a log that is truncated through its slot.
void Node::CheckTruncation() {
  const Slot truncated = life_->storage.log->State(kGroup).truncated_through;
  if (life_->storage.state->Get()->machine->applied() >= truncated_for_ &&
      truncated < truncated_for_) {
    world_.verdict.Fail(Say("S1: node ", id(), " has a snapshot of slot ", truncated_for_,
                            " and a log that is truncated through ", truncated));
  }
}

}  // namespace synod::sim
