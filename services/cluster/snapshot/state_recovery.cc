#include "services/cluster/snapshot/state_recovery.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/group/recovery.h"

namespace synod::cluster {
namespace {

absl::StatusOr<std::shared_ptr<group::State>> OpenOrReplaceActiveState(
    const StateStorage& state_storage, std::vector<std::string>& warnings) {
  const std::string dir = state_storage.directories->active_dir();
  auto state = state_storage.store->Open(dir);
  if (!absl::IsDataLoss(state.status())) return state;
  ASSIGN_OR_RETURN(const std::string quarantine_dir, state_storage.store->Quarantine(dir));
  warnings.push_back(absl::StrCat("the state is corrupt: ", state.status().message(),
                                  "; it was moved to ", quarantine_dir, " and will be rebuilt"));
  return state_storage.store->Open(dir);
}

absl::Status VerifyIncomingSnapshot(const StateStorage& state_storage,
                                    std::function<bool()> stop_requested) {
  const storage::StateDirectories& directories = *state_storage.directories;
  ASSIGN_OR_RETURN(const auto state, state_storage.store->OpenVerified(directories.incoming_dir(),
                                                                       std::move(stop_requested)));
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

  absl::Status status = VerifyIncomingSnapshot(state_storage, std::move(stop_requested));
  if (absl::IsDataLoss(status)) {
    warnings.push_back(absl::StrCat("snapshot corrupt: ", status.message(), "; not installed"));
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
