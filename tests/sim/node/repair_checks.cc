#include "tests/sim/node/repair_checks.h"

#include <algorithm>

#include "tests/sim/node/faulty_engine.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

absl::Status ReadWithoutRepair(const group::State& state, const kv::VersionId& id) {
  return state.machine->View()->ReadVersion(id, /*repair=*/false).status();
}

bool CanReadRecords(const std::vector<const group::State*>& sources, kv::RecordCursor cursor) {
  cursor.accepts_lost_value = true;
  while (!cursor.is_done()) {
    std::string next_key;
    for (const group::State* source : sources)
      next_key = std::max(
          next_key, source->machine->View()->ReadRecords(cursor, /*max_bytes=*/1 << 20).next_key);
    if (next_key <= cursor.next_key) return false;
    cursor.next_key = next_key;
  }
  return true;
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

bool HasCopyOfEveryRecord(const std::vector<const group::State*>& sources,
                          const group::State& state) {
  const auto view = state.machine->View();
  kv::RecordCursor cursor = view->NewRecordCursor();
  if (CanReadRecords(sources, cursor)) return true;
  cursor.DropHistory(cursor.revision);
  return kv::RulesOf(view->cluster_version()).may_drop_history() && CanReadRecords(sources, cursor);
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
