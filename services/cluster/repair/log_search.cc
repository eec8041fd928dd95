#include "services/cluster/repair/log_search.h"

#include <bit>
#include <set>

#include "absl/hash/hash.h"
#include "common/base/bytes.h"

namespace synod::cluster {
namespace {

// The search goes backward, and takes this many unavailable slots for the start of the log.
constexpr int kMaxMissingSlots = 4096;

using PutVisitor = absl::FunctionRef<void(paxos::CommandId, const kv::PutRequest&)>;

uint32_t ChecksumInRecord(absl::string_view record) {
  return static_cast<uint32_t>(ByteReader(record).ReadFixed<uint64_t>() >> 32);
}

// Returns false if the slot is unavailable.
bool VisitPutsInSlot(const storage::AcceptorLog& log, Slot slot, PutVisitor visit) {
  return VisitCommands(log, slot, [&](paxos::CommandId id, const kv::Command& command) {
    VisitOperations<kv::PutRequest>(command.request, [&](const auto& put) { visit(id, put); });
    const shardpb::Command shard_command = ShardCommandOf(command.request);
    for (const shardpb::Import::Key& imported : shard_command.import_page().keys())
      visit(id, {.key = imported.key(), .value = imported.value()});
  });
}

std::optional<std::string> ReadRecentPut(const storage::AcceptorLog& log,
                                         const group::RecentPuts& puts, const kv::VersionId& id,
                                         size_t value_bytes) {
  const auto entry = puts.Find(id.position.revision);
  if (!entry) return std::nullopt;
  std::set<std::string> values;  // The branch that a transaction took is unknown.
  bool may_keep_value = false;
  VisitPutsInSlot(log, entry->slot, [&](paxos::CommandId command, const kv::PutRequest& put) {
    if (command != entry->command || put.key != id.key) return;
    may_keep_value |= put.ignore_value;
    if (put.value.size() == value_bytes) values.insert(put.value);
  });
  if (may_keep_value || values.size() != 1) return std::nullopt;
  return *values.begin();
}

}  // namespace

bool VisitCommands(const storage::AcceptorLog& log, Slot slot,
                   absl::FunctionRef<void(paxos::CommandId, const kv::Command&)> visit) {
  const auto values = log.ReadValues(slot, slot, /*max_bytes=*/1);
  if (!values.ok()) return false;
  for (const paxos::CommandView& view : values->front().value.Commands()) {
    if (const auto command = kv::DecodeCommand(view.payload); command.ok())
      visit(view.id, *command);
  }
  return true;
}

shardpb::Command ShardCommandOf(const kv::Request& request) {
  shardpb::Command command;
  const auto* shard_request = std::get_if<kv::ShardRequest>(&request);
  if (shard_request != nullptr && !command.ParseFromString(shard_request->command)) command.Clear();
  return command;
}

DamagedRecord::DamagedRecord(storage::ValueExtent address, const storage::EngineReader& reader)
    : address_(address) {
  const std::string record = reader.ReadValues(address).value_or("");
  if (record.size() < storage::kValueHeaderBytes) return;
  checksum_ = ChecksumInRecord(record);
  contents_hash_ = absl::HashOf(absl::string_view(record).substr(storage::kValueHeaderBytes));
}

bool DamagedRecord::Matches(absl::string_view value) const {
  if (value.size() != value_bytes()) return false;
  std::string record;
  storage::AppendValueRecord({address_.file, address_.offset, 0}, value, record);
  // If the stored contents equal `value`, the flipped bit can be in the checksum itself.
  const int flipped_bits = std::popcount(ChecksumInRecord(record) ^ checksum_);
  return flipped_bits == 0 || (flipped_bits == 1 && absl::HashOf(value) == contents_hash_);
}

void SearchLog(const storage::AcceptorLog& log, const group::AppliedState& state,
               DamagedRecords records, kv::IsCancelled is_cancelled,
               absl::FunctionRef<void(const kv::VersionId&, const std::string& value)> found) {
  std::erase_if(records, [&](const auto& entry) {
    const auto& [id, record] = entry;
    const auto value = ReadRecentPut(log, state.recent_puts(), id, record.value_bytes());
    if (value) found(id, *value);
    return value || !record.has_checksum();
  });
  const auto match = [&](paxos::CommandId, const kv::PutRequest& put) {
    for (auto it = records.lower_bound({put.key, {}});
         it != records.end() && it->first.key == put.key;) {
      const auto entry = it++;
      if (!entry->second.Matches(put.value)) continue;
      found(entry->first, put.value);
      records.erase(entry);
    }
  };
  int missing_slots = 0;
  for (uint64_t slot = state.View()->applied().value();
       slot > 0 && missing_slots < kMaxMissingSlots && !records.empty() && !is_cancelled();
       --slot) {
    missing_slots = VisitPutsInSlot(log, Slot(slot), match) ? 0 : missing_slots + 1;
  }
}

}  // namespace synod::cluster
