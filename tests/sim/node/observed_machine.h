// Wraps the production state machine of a simulated node and reports its results through hooks.
//
// Not thread-safe. Used by a single simulation run.
#ifndef SYNOD_TESTS_SIM_NODE_OBSERVED_MACHINE_H_
#define SYNOD_TESTS_SIM_NODE_OBSERVED_MACHINE_H_

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "services/store/kv/state_machine.h"
#include "tests/sim/world/coverage.h"

namespace synod::sim {

class ObservedMachine final : public kv::StateMachine {
 public:
  struct Hooks {
    // Called in slot order, with one result per command in the slot.
    std::function<void(Slot, absl::Span<const kv::Result>)> on_applied;
    // Maps the machine's durable slot to the slot that this wrapper reports as durable.
    std::function<Slot(Slot)> map_durable_slot;
    // Called instead of applying a slot whose predecessor is missing, which would fail a CHECK.
    std::function<void(Slot)> on_gap;
  };

  // `machine` must use `engine`.
  ObservedMachine(std::unique_ptr<kv::StateMachine> machine, const storage::Engine& engine,
                  Coverage& coverage, Hooks hooks)
      : machine_(std::move(machine)),
        engine_(engine),
        coverage_(coverage),
        hooks_(std::move(hooks)) {}

  Slot applied() const override { return machine_->applied(); }
  std::pair<Slot, kv::LogDigest> applied_log() const override { return machine_->applied_log(); }
  kv::ClusterVersion cluster_version() const override { return machine_->cluster_version(); }
  const std::string& configurations() const override { return machine_->configurations(); }
  std::shared_ptr<const kv::ReadView> View() const override { return machine_->View(); }
  kv::Error Precheck(const kv::Request& request, const kv::CommandHeader& header) const override {
    return machine_->Precheck(request, header);
  }
  absl::StatusOr<uint32_t> Hash() const override { return machine_->Hash(); }
  void SetDamageHandler(kv::DamageHandler* handler) override {
    machine_->SetDamageHandler(handler);
  }
  void SetDefragmenting(bool enable) override { machine_->SetDefragmenting(enable); }
  bool is_defragmenting() const override { return machine_->is_defragmenting(); }
  kv::Revision min_viewed_compact_revision() const override {
    return machine_->min_viewed_compact_revision();
  }
  uint64_t garbage_bytes() const override { return machine_->garbage_bytes(); }

  // Ignores the response filter and builds all responses, because the simulator compares them
  // across replicas.
  absl::StatusOr<std::vector<kv::Result>> Apply(absl::Span<const kv::SlotCommands> slots,
                                                ResponseFilter) override {
    const Slot previously_applied = machine_->applied();
    Slot last_slot = previously_applied;
    for (const kv::SlotCommands& slot : slots) {
      if (slot.slot > last_slot.next()) {
        hooks_.on_gap(slot.slot);
        return absl::InternalError("a slot is missing");
      }
      if (slot.slot > last_slot) last_slot = slot.slot;
    }
    absl::StatusOr<std::vector<kv::Result>> results = machine_->Apply(slots);
    if (!results.ok()) return results;
    absl::Span<const kv::Result> remaining_results(*results);
    for (const kv::SlotCommands& slot : slots) {
      if (slot.slot <= previously_applied) continue;
      hooks_.on_applied(slot.slot, remaining_results.subspan(0, slot.commands.size()));
      remaining_results.remove_prefix(slot.commands.size());
    }
    return results;
  }

  absl::StatusOr<Slot> DurableAppliedSlot() override {
    const absl::StatusOr<Slot> durable = machine_->DurableAppliedSlot();
    if (!durable.ok()) return durable;
    return hooks_.map_durable_slot(*durable);
  }

  absl::StatusOr<bool> Sweep() override {
    const uint32_t tail_bytes = engine_.value_log_tail().size;
    const uint64_t engine_bytes = engine_.SizeBytes();
    const absl::StatusOr<bool> has_more = machine_->Sweep();
    if (engine_.value_log_tail().size > tail_bytes) coverage_.Hit(CoveragePoint::kValueMoved);
    if (engine_.SizeBytes() < engine_bytes &&
        engine_.ListValueFiles().size() + 1 < engine_.value_log_tail().file) {
      coverage_.Hit(CoveragePoint::kValueFileDeleted);
    }
    return has_more;
  }

 private:
  const std::unique_ptr<kv::StateMachine> machine_;
  const storage::Engine& engine_;
  Coverage& coverage_;
  const Hooks hooks_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_OBSERVED_MACHINE_H_
