#include "services/replication/cluster/snapshot/state_recovery.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/replication/group/recovery.h"
#include "services/store/kv/repair_reads.h"

namespace synod::cluster {
namespace {

absl::StatusOr<std::shared_ptr<group::State>> OpenOrReplaceActiveState(
    const StateStorage& state_storage, std::vector<std::string>& warnings) {
  const std::string dir = state_storage.directories->active_dir();
  auto state = state_storage.store->Open(dir);
  if (!absl::IsDataLoss(state.status())) return state;
  ASSIGN_OR_RETURN(const std::string quarantine_dir, state_storage.store->Quarantine(dir));
  warnings.push_back(absl::StrCat(
      IsDeviceError(state.status()) ? "the state is unreadable: " : "the state is corrupt: ",
      state.status().message(), "; it was moved to ", quarantine_dir, " and will be rebuilt"));
  return state_storage.store->Open(dir);
}

// Makes a scrub fail with DataLoss at the first damaged value.
class NoRepair final : public kv::DamageHandler {
  absl::StatusOr<std::string> RepairValue(const kv::DamagedValue& value,
                                          const storage::EngineReader&, bool) override {
    return value.cause;
  }
  void OnReadError(const absl::Status&) override {}
};

absl::Status VerifyIncomingSnapshot(const StateStorage& state_storage, bool verify_values,
                                    std::function<bool()> stop_requested) {
  const storage::StateDirectories& directories = *state_storage.directories;
  NoRepair no_repair;
  ASSIGN_OR_RETURN(const auto state,
                   state_storage.store->OpenVerified(directories.incoming_dir(), stop_requested));
  state->machine->SetDamageHandler(&no_repair);
  for (kv::ScrubCursor cursor; verify_values && !cursor.is_done;) {
    if (stop_requested()) return absl::CancelledError("the node is shutting down");
    RETURN_IF_ERROR(kv::ScrubValues(*state->machine->View(), cursor).status());
  }
  // A directory that has lost its files opens as an empty state. A state that is ahead of the
  // snapshot's slot is valid, because the member may have applied more slots to the new state
  // before it crashed.
  const Slot applied = state->machine->applied();
  const Slot expected = directories.incoming()->descriptor.slot;
  if (applied >= expected) return absl::OkStatus();
  return absl::DataLossError(absl::StrCat("the snapshot's state has slot ", applied.value(),
                                          ", expected at least ", expected.value()));
}

absl::StatusOr<paxos::ConfigurationHistory> RecoverConfigurations(
    const storage::AcceptorLog& log, const kv::StateMachine& machine,
    const std::optional<paxos::Configuration>& initial_configuration) {
  const std::string& encoded_history = machine.configurations();
  if (!encoded_history.empty()) return paxos::ConfigurationHistory::Parse(encoded_history);
  // No configuration has been stored in the state yet. It is safe to start from the initial
  // configuration only if the log has never been truncated and therefore still has every membership
  // change.
  if (log.State().truncated_through || !initial_configuration) return paxos::ConfigurationHistory();
  return paxos::ConfigurationHistory(*initial_configuration);
}

}  // namespace

absl::StatusOr<std::shared_ptr<group::State>> RecoverState(const StateStorage& state_storage,
                                                           storage::AcceptorLog& log,
                                                           std::function<bool()> stop_requested,
                                                           std::vector<std::string>& warnings) {
  storage::StateDirectories& directories = *state_storage.directories;
  ASSIGN_OR_RETURN(auto state, OpenOrReplaceActiveState(state_storage, warnings));

  const auto discard_incoming = [&]() -> absl::StatusOr<std::shared_ptr<group::State>> {
    RETURN_IF_ERROR(directories.Discard());
    return state;
  };
  switch (storage::ChooseIncomingAction(directories.incoming(), state_storage.cluster,
                                        state->machine->applied())) {
    case storage::IncomingAction::kNone:
    case storage::IncomingAction::kResume:
      return state;
    case storage::IncomingAction::kDiscard:
      return discard_incoming();
    case storage::IncomingAction::kInstall:
      break;
  }

  // The receiver repairs the snapshot's values before it truncates the log. Until then, the old
  // state may have the only good copies.
  const bool verify_values =
      log.State().truncated_through < directories.incoming()->descriptor.slot;
  absl::Status status =
      VerifyIncomingSnapshot(state_storage, verify_values, std::move(stop_requested));
  if (absl::IsDataLoss(status)) {
    warnings.push_back(absl::StrCat(
        IsDeviceError(status) ? "snapshot unreadable: " : "snapshot corrupt: ", status.message(),
        "; not installed"));
    // The log no longer has the snapshot's slots, so these files may be the member's only copy.
    if (IsDeviceError(status) && !verify_values)
      RETURN_IF_ERROR(state_storage.store->Quarantine(directories.incoming_dir()).status());
    return discard_incoming();
  }
  if (!status.ok()) return status;

  state.reset();  // Install() removes the old state's directory.
  const Slot slot = directories.incoming()->descriptor.slot;
  RETURN_IF_ERROR(log.TruncateThrough(slot, storage::TruncationKind::kDurable));
  RETURN_IF_ERROR(directories.Install());
  warnings.push_back(
      absl::StrCat("completed interrupted installation of the snapshot at slot ", slot.value()));
  return OpenOrReplaceActiveState(state_storage, warnings);
}

absl::StatusOr<paxos::RecoveredState> RecoverReplica(
    const storage::AcceptorLog& log, const kv::StateMachine& machine,
    const std::optional<paxos::Configuration>& initial_configuration) {
  ASSIGN_OR_RETURN(auto values, log.ReadAbove(machine.applied()));
  ASSIGN_OR_RETURN(auto configurations, RecoverConfigurations(log, machine, initial_configuration));
  return group::Recover(log.State(), log.incarnation(), machine.applied(),
                        std::move(configurations), std::move(values));
}

}  // namespace synod::cluster
