#include "services/replication/group/pipeline/driver.h"

#include <iterator>
#include <limits>
#include <utility>
#include <variant>

#include "absl/container/inlined_vector.h"
#include "common/base/check.h"

namespace synod::group {
namespace {

// Timeout of the internal read that OnNewLeader() issues, as a multiple of `no_leader_timeout`.
constexpr int kReadBarrierTimeoutFactor = 3;

absl::string_view RoleName(paxos::Role role) {
  constexpr absl::string_view kNames[] = {"follower", "pre-voting", "preparing", "leader"};
  static_assert(std::size(kNames) == static_cast<size_t>(paxos::Role::kLeader) + 1);
  return kNames[static_cast<size_t>(role)];
}

// Verifies the values that this node proposes, retransmits or reports in a promise. A follower's
// records were verified on receipt.
bool HasIntactOwnValues(const paxos::Ready& ready, bool is_leader) {
  absl::InlinedVector<const char*, 8> verified;  // Copies of a value share their bytes.
  const auto is_intact = [&](const paxos::Value& value) {
    if (std::ranges::count(verified, value.bytes().data()) > 0) return true;
    verified.push_back(value.bytes().data());
    return paxos::Value::IsIntact(value.bytes());
  };
  for (const paxos::Record& record : ready.records) {
    const auto* vote = std::get_if<paxos::AcceptedRecord>(&record);
    if (is_leader && vote != nullptr && !is_intact(vote->value)) return false;
  }
  for (const paxos::Message& message : ready.messages) {
    const auto* accept = std::get_if<paxos::Accept>(&message.body);
    if (accept != nullptr && !is_intact(accept->value)) return false;
  }
  return std::ranges::all_of(ready.messages_after_sync, paxos::HasIntactValues);
}

}  // namespace

Driver::Driver(Options options, const Deps& deps, std::unique_ptr<paxos::Replica> core,
               Slot truncated_through)
    : options_(options),
      deps_(deps),
      core_(std::move(core)),
      truncated_through_(truncated_through),
      last_tick_time_(deps.clock->Monotonic()),
      leaderless_since_(last_tick_time_) {}

absl::Duration Driver::RunOnce() {
  if (failed_) return absl::InfiniteDuration();
  deps_.inbox->Take(inputs_);
  const MonotonicTime now = deps_.clock->Monotonic();
  ProcessInputs(inputs_, now);
  Tick(now);
  ProposeWaitingCommands();
  StartReads(now);
  ProcessReady(now);
  ProcessStatus(now);
  return std::min(last_tick_time_ + options_.ticks.tick(), deps_.reads->NextOverlapTime()) -
         deps_.clock->Monotonic();
}

void Driver::ProcessInputs(Inputs& inputs, MonotonicTime now) {
  const size_t backlog = BacklogBytes();
  core_->SetRejectCommands(backlog > options_.reject_commands_backlog_bytes);
  if (inputs.empty()) return;
  // Process notifications from the other workers first, because finished work frees capacity in the
  // core and can advance chosen_through.
  if (inputs.persisted_token != 0) {
    deps_.timeline->OnPersisted(inputs.persisted_token, now);
    core_->OnPersisted(inputs.persisted_token);
  }
  if (inputs.durable_applied_slot) {
    durable_applied_slot_ = inputs.durable_applied_slot;
    core_->OnApplied(durable_applied_slot_);
  }
  if (inputs.fetch_result) {
    if (inputs.fetch_result->installed_slot) {
      core_->OnSnapshotInstalled(inputs.fetch_result->installed_slot,
                                 std::move(inputs.fetch_result->configurations));
    } else {
      core_->OnSnapshotFetchFailed();
    }
  }
  size_t dropped_count = 0;
  for (paxos::Message& message : inputs.messages) {
    if (const auto* vote = std::get_if<paxos::Accepted>(&message.body)) {
      deps_.timeline->OnVote(message.from, *vote, now);
    } else if (const auto* notice = std::get_if<paxos::CatchUpNotice>(&message.body)) {
      log_retention_.Hold(message.from, notice->first_needed, now);
    }
    if (backlog > BacklogLimit(message)) {
      ++dropped_count;
    } else {
      core_->Step(std::move(message));
    }
  }
  if (dropped_count > 0) deps_.inbox->CountDropped(dropped_count);
  // Report failed peers after the messages. Otherwise, the last messages of a dead leader would
  // make the core follow that leader again.
  for (const NodeId peer : inputs.down_peers) core_->OnPeerDown(peer);
  if (inputs.transfer_target) core_->TransferLeadership(inputs.transfer_target);
  const paxos::ReplicaStatus status = core_->status();
  deps_.timeline->OnChosenThrough(status.chosen_through, now);
  UpdateLeader(status);
  for (paxos::Command& command : inputs.commands) Propose(std::move(command));
}

size_t Driver::BacklogBytes() const {
  return std::max(deps_.log->backlog_bytes(), deps_.applier->backlog_bytes());
}

// Returns the backlog size above which `message` is dropped. Only messages that add to the backlog
// are ever dropped. Dropping heartbeats or votes would turn overload into an outage.
size_t Driver::BacklogLimit(const paxos::Message& message) const {
  if (std::holds_alternative<paxos::Accept>(message.body) ||
      std::holds_alternative<paxos::Learned>(message.body)) {
    return options_.drop_messages_backlog_bytes;
  }
  return std::numeric_limits<size_t>::max();
}

void Driver::UpdateLeader(const paxos::ReplicaStatus& status) {
  const paxos::Ballot leader = status.leader_ballot;
  accepts_commands_ = status.accepts_commands;
  if (!leader || leader == proposal_ballot_) return;
  proposal_ballot_ = leader;
  last_sequence_to_old_leader_ = last_proposed_sequence_;
}

void Driver::Tick(MonotonicTime now) {
  const int due_ticks = options_.ticks.TakeDueTicks(now, last_tick_time_);
  for (int i = 0; i < due_ticks; ++i) core_->Tick();
  ticked_ = due_ticks > 0;
  if (!ticked_) return;
  const paxos::ReplicaStatus status = core_->status();
  UpdateLeader(status);
  // A leader with a long backlog would soon reject commands.
  core_->SetFitToLead(status.configuration != nullptr &&
                      BacklogBytes() <= options_.reject_commands_backlog_bytes / 2 &&
                      deps_.host->IsFitToLead(*status.configuration));

  deps_.pending->Expire(now);
  deps_.reads->Expire(now);
}

void Driver::ProcessReady(MonotonicTime now) {
  while (!failed_ && core_->HasReady()) {
    paxos::Ready ready = core_->TakeReady();
    if (!HasIntactOwnValues(ready, core_->status().role == paxos::Role::kLeader)) {
      // The peers would reject the value forever, and a ballot cannot propose another in its slot.
      failed_ = true;
      return deps_.host->OnLogFailure(
          "verifying a command",
          absl::InternalError("checksum mismatch; check this machine's memory"));
    }
    deps_.timeline->OnReady(ready, now);
    if (!ready.messages.empty()) deps_.host->Send(std::move(ready.messages));
    if (!ready.records.empty() || !ready.messages_after_sync.empty() ||
        !ready.learn_replies.empty()) {
      deps_.log->Post(std::move(ready.records), {ready.token, std::move(ready.messages_after_sync),
                                                 std::move(ready.learn_replies)});
    }
    for (const paxos::ChosenValue& chosen : ready.chosen) {
      chosen_bytes_.fetch_add(chosen.value.bytes().size(), std::memory_order_relaxed);
    }
    if (!ready.chosen.empty()) deps_.applier->Post(std::move(ready.chosen));
    if (ready.snapshot_fetch) deps_.host->FetchSnapshot(*ready.snapshot_fetch);
    for (const paxos::ConfirmedRead& read : ready.reads) {
      deps_.reads->OnConfirmed(read.read_id, read.slot, now);
    }
    if (!ready.rejected_sequences.empty())
      deps_.pending->Fail(ready.rejected_sequences, Failure::kOverloaded);
    // Reads are confirmed with the leader in rounds. A round has just ended, so start the next one
    // for the reads that arrived in the meantime.
    if (!ready.reads.empty()) StartReads(now);
  }
}

void Driver::ProcessStatus(MonotonicTime now) {
  const paxos::ReplicaStatus status = core_->status();
  SYNOD_CHECK(status.promised >= last_status_.promised) << "a promise has been withdrawn";
  SYNOD_CHECK(status.chosen_through >= last_status_.chosen_through)
      << "slot " << status.chosen_through.value();
  const absl::Duration time_since_contact =
      status.ticks_since_quorum_contact * options_.ticks.tick();
  if (ticked_ || status.leader_ballot != last_status_.leader_ballot ||
      status.leader_serving != last_status_.leader_serving ||
      status.chosen_through != last_status_.chosen_through) {
    deps_.host->OnStatus(status, now - time_since_contact);
    deps_.leader_tasks->OnStatus(status);
  }
  if (ticked_) deps_.host->OnProgress(core_->progress());
  if (status.role != last_status_.role) {
    deps_.logger->Info("role changed")
        .With("role", RoleName(status.role))
        .With("was", RoleName(last_status_.role))
        .With("ballot", status.promised)
        .With("slot", status.chosen_through);
  }
  if (status.slow_log_transfers != last_status_.slow_log_transfers) {
    deps_.logger
        ->Warn("log syncs are much slower than on the other voters; transferring leadership")
        .AsTransition();
  }
  if (status.priority_transfers != last_status_.priority_transfers)
    deps_.logger->Info("transferring leadership to a voter with a higher priority");
  if (status.leader_ballot != last_status_.leader_ballot) {
    if (status.leader_ballot) {
      OnNewLeader(status, now);
    } else {
      leaderless_since_ = now;
    }
  }
  if (!status.leader_ballot) CheckNoLeaderTimeout(now);

  TruncateLog(status, now);
  CheckWipedOrRemoved(status);
  if (ticked_) UpdateGauges(status, time_since_contact);
  last_status_ = status;
}

void Driver::TruncateLog(const paxos::ReplicaStatus& status, MonotonicTime now) {
  Slot truncation_slot = std::min(core_->truncated_through(), durable_applied_slot_);
  if (const auto bytes = ticked_ ? deps_.log->size_bytes_if_stable() : std::nullopt) {
    const LogUsage usage{truncated_through_, status.chosen_through, *bytes};
    truncation_slot = std::max(
        truncation_slot,
        std::min(durable_applied_slot_, TruncationSlotForLimit(usage, options_.max_log_bytes)));
  }
  if (const Slot requested(requested_truncation_.load()); requested <= durable_applied_slot_) {
    truncation_slot = std::max(truncation_slot, requested);
  }
  if (truncation_slot <= truncated_through_) return;
  truncation_slot = log_retention_.AdvanceToward(truncation_slot, deps_.log->size_bytes(), now);
  if (truncation_slot > truncated_through_) {
    // Until the state has made a slot durable, the log has the only local copy that survives a
    // crash.
    SYNOD_CHECK(truncation_slot <= durable_applied_slot_) << "slot " << truncation_slot.value();
    truncated_through_ = truncation_slot;
    deps_.log->TruncateThrough(truncation_slot);
  }
}

void Driver::CheckWipedOrRemoved(const paxos::ReplicaStatus& status) {
  if (stop_requested_ || (!status.wiped && !status.removed)) return;
  stop_requested_ = true;
  if (status.wiped) {
    deps_.host->OnWiped();
  } else {
    deps_.host->OnRemoved();
  }
}

void Driver::Propose(paxos::Command command) {
  // Decide whether to queue the command before calling core_->Propose(), which consumes even a
  // rejected command.
  if (!accepts_commands_) {
    const size_t size = SizeOf(command);
    if (no_leader_timeout_expired_) {
      deps_.pending->Fail({command.id.sequence}, Failure::kNoLeader);
    } else if (waiting_bytes_ + size > options_.max_waiting_bytes) {
      deps_.pending->Fail({command.id.sequence}, Failure::kOverloaded);
    } else {
      waiting_bytes_ += size;
      waiting_commands_.push_back(std::move(command));
    }
    return;
  }
  const uint64_t sequence = command.id.sequence;
  switch (core_->Propose(std::move(command))) {
    case paxos::Admission::kAdmitted:
      last_proposed_sequence_ = std::max(last_proposed_sequence_, sequence);
      return;
    case paxos::Admission::kNoLeader:
      return deps_.pending->Fail({sequence}, Failure::kNoLeader);
    case paxos::Admission::kOverloaded:
      return deps_.pending->Fail({sequence}, Failure::kOverloaded);
  }
}

void Driver::ProposeWaitingCommands() {
  while (accepts_commands_ && !waiting_commands_.empty()) {
    paxos::Command command = std::move(waiting_commands_.front());
    waiting_commands_.pop_front();
    waiting_bytes_ -= SizeOf(command);
    SYNOD_CHECK(!waiting_commands_.empty() || waiting_bytes_ == 0) << waiting_bytes_;
    Propose(std::move(command));
  }
}

void Driver::StartReads(MonotonicTime now) {
  const auto round = deps_.reads->StartRound(now);
  if (!round) return;
  deps_.metrics->read_rounds.Increment();
  // Without a leader, the reads keep waiting until a leader is elected or the timeout expires.
  if (core_->Read(*round) != paxos::Admission::kAdmitted) deps_.reads->RequeueRound(*round);
}

void Driver::CheckNoLeaderTimeout(MonotonicTime now) {
  if (now - leaderless_since_ < options_.no_leader_timeout) return;
  if (!no_leader_timeout_expired_) {
    no_leader_timeout_expired_ = true;
    deps_.logger->Warn("no leader; rejecting writes and linearizable reads")
        .AsTransition()
        .With("for", absl::FormatDuration(options_.no_leader_timeout));
    // Commands sent to the failed leader may have been chosen, so their outcome is unknown.
    deps_.pending->FailThrough(last_proposed_sequence_, Failure::kTimeoutLeaderFailed);
  }
  std::vector<uint64_t> rejected;
  for (const paxos::Command& command : waiting_commands_) rejected.push_back(command.id.sequence);
  deps_.pending->Fail(rejected, Failure::kNoLeader);
  waiting_commands_.clear();
  waiting_bytes_ = 0;
  core_->CancelReads();
  deps_.reads->FailUnconfirmed(Failure::kNoLeader);
}

void Driver::OnNewLeader(const paxos::ReplicaStatus& status, MonotonicTime now) {
  deps_.logger->Info("leader elected")
      .With("leader", status.leader)
      .With("ballot", status.leader_ballot)
      .With("slot", status.chosen_through);
  // After a broken connection, this node may follow the same leader as before.
  if (status.leader_ballot != last_leader_ballot_) deps_.metrics->leader_changes.Increment();
  no_leader_timeout_expired_ = false;
  const bool leader_changed = last_leader_ballot_ && last_leader_ballot_ != status.leader_ballot;
  last_leader_ballot_ = status.leader_ballot;
  if (!leader_changed || deps_.pending->size() == 0) return;

  // Use a linearizable read, confirmed by the new leader, as a barrier. When the read completes,
  // every command that survived the leader change has been applied locally. Any pending command
  // that was sent to the old leader has therefore been lost or is being resent. Fail these commands
  // with an unknown outcome instead of making their clients wait for the deadline. Do so even if
  // the read fails, because the leader's internal commands (see LeaderTasks) have no deadline and
  // would otherwise wait forever.
  ReadCallback barrier = [pending = deps_.pending,
                          last_sequence = last_sequence_to_old_leader_](Failure) {
    pending->FailThrough(last_sequence, Failure::kTimeoutLeaderFailed);
  };
  const MonotonicTime deadline = now + kReadBarrierTimeoutFactor * options_.no_leader_timeout;
  if (deps_.reads->Add(deadline, barrier) == ReadBatcher::AddResult::kFull) {
    return barrier(Failure::kOverloaded);
  }
  StartReads(now);
  ProcessReady(now);
}

void Driver::UpdateGauges(const paxos::ReplicaStatus& status, absl::Duration time_since_contact) {
  GroupMetrics& metrics = *deps_.metrics;
  metrics.has_leader.Set(status.leader_ballot ? 1 : 0);
  metrics.is_leader.Set(status.leader_serving ? 1 : 0);
  metrics.ballot_round.Set(static_cast<double>(status.promised.round));
  metrics.chosen_slot.Set(static_cast<double>(status.chosen_through.value()));
  metrics.quorum_contact_age_seconds.Set(absl::ToDoubleSeconds(time_since_contact));
}

}  // namespace synod::group
