#include "tests/sim/node/repair_checks.h"

#include <algorithm>

#include "services/store/kv/repair_reads.h"
#include "tests/sim/node/faulty_engine.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

absl::Status ReadWithoutRepair(const group::State& state, const kv::VersionId& id) {
  return kv::ReadVersion(*state.machine->View(), id, /*repair=*/false).status();
}

}  // namespace

std::map<kv::VersionId, storage::ValueExtent> ListDamagedValues(const group::State& state) {
  const FaultyEngine& engine = FaultyEngine::Of(state);
  if (!engine.has_damage()) return {};
  auto values = engine.ListValues(/*include_history=*/true);
  std::erase_if(values, [&](const auto& value) {
    return !engine.IsDamaged(value.second) ||
           absl::IsNotFound(ReadWithoutRepair(state, value.first));
  });
  return values;
}

bool HasGoodCopy(const std::vector<const group::State*>& sources, const kv::VersionId& id) {
  return std::ranges::any_of(
      sources, [&](const group::State* source) { return ReadWithoutRepair(*source, id).ok(); });
}

std::string FindRepairableDamage(const group::State& state,
                                 const std::vector<const group::State*>& sources) {
  if (FaultyEngine::Of(state).has_damaged_table()) return "a damaged table";
  for (const auto& [id, address] : ListDamagedValues(state)) {
    if (HasGoodCopy(sources, id))
      return Concat("a damaged value of ", id.key, " at revision ", id.position.revision);
  }
  return "";
}

}  // namespace synod::sim
