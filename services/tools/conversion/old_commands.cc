#include "services/tools/conversion/old_commands.h"

#include <algorithm>
#include <limits>
#include <optional>
#include <type_traits>
#include <variant>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/store/kv/command/converted.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/shard/shard_record.h"
#include "services/tools/conversion/errors.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::conversion {
namespace {

constexpr uint8_t kHeaderTagBit = 0x80;
// This header field has been removed, and the tags after it have moved down.
constexpr uint8_t kCompareHintsTag = kHeaderTagBit | 8;

// The limit on comparisons is at least this high for a command without an allowance.
constexpr int64_t kDefaultAllowance = 1024;
constexpr int64_t kUnknownCost = std::numeric_limits<uint32_t>::max();

// Returns nullopt for a command with comparison hints, and for an upgrade of the cluster version.
std::optional<kv::Command> DecodeOldCommand(absl::string_view bytes) {
  ByteReader reader(bytes);
  std::string converted;
  AppendFixed(converted, reader.ReadFixed<uint8_t>());  // The format version.
  auto tag = reader.ReadFixed<uint8_t>();
  for (; (tag & kHeaderTagBit) != 0; tag = reader.ReadFixed<uint8_t>()) {
    if (tag == kCompareHintsTag) return std::nullopt;
    AppendFixed(converted, static_cast<uint8_t>(tag > kCompareHintsTag ? tag - 1 : tag));
    AppendBytes(converted, reader.ReadBytes());
  }

  AppendFixed(converted, tag);  // The type of the request.
  absl::StrAppend(&converted, reader.remaining());
  if (static_cast<char>(tag) == kv::EncodeCommand(kv::RecordBackupRequest())[1])
    AppendFixed<uint8_t>(converted, 0);  // RecordBackupRequest::is_continuous
  absl::StatusOr<kv::Command> command = kv::DecodeCommand(converted);
  if (!command.ok()) return std::nullopt;
  return *std::move(command);
}

}  // namespace

void CommandConverter::NotePuts(const auto& request) {
  if (const auto* put = std::get_if<kv::PutRequest>(&request)) {
    size_t& size = max_put_sizes_[put->key];
    size = std::max(size, put->value.size());
  } else if (const auto* txn = std::get_if<kv::TxnRequest>(&request)) {
    for (const kv::Operation& operation : txn->success) NotePuts(operation);
    for (const kv::Operation& operation : txn->failure) NotePuts(operation);
  }
}

absl::StatusOr<std::string> CommandConverter::Convert(absl::string_view bytes,
                                                      bool follows_chosen) {
  std::optional<kv::Command> command = DecodeOldCommand(bytes);
  ASSIGN_OR_RETURN(const bool has_same_effect,
                   command ? HasSameEffect(*command, follows_chosen) : false);
  if (!command || !has_same_effect)
    return NeedsCleanStopError("the log ends with a write that only release 1.1.0 can apply");

  // The transaction was within its allowance, and must stay so although the costs have changed.
  if (std::holds_alternative<kv::TxnRequest>(command->request))
    command->header.allowance = std::numeric_limits<uint32_t>::max();
  NotePuts(command->request);
  return kv::MarkConverted(kv::EncodeCommand(command->request, command->header));
}

absl::StatusOr<bool> CommandConverter::HasSameEffect(const kv::Command& command,
                                                     bool follows_chosen) const {
  if (const auto* txn = std::get_if<kv::TxnRequest>(&command.request)) {
    ASSIGN_OR_RETURN(const int64_t cost, MaxCompareCost(*txn, follows_chosen));
    const int64_t allowance = command.header.allowance;
    return cost < kUnknownCost && cost <= (allowance > 0 ? allowance : kDefaultAllowance);
  }
  if (const auto* shard = std::get_if<kv::ShardRequest>(&command.request))
    return KeepsShardMap(*shard);
  return true;
}

// The state now records the slot of its map, which is unknown to a member that has applied it.
absl::StatusOr<bool> CommandConverter::KeepsShardMap(const kv::ShardRequest& request) const {
  ASSIGN_OR_RETURN(const auto shard, kv::ShardRecord::Load(state_));
  sharding::v1::Command command;
  return shard != nullptr && command.ParseFromString(request.command) && !command.has_join() &&
         !command.has_change_map() &&
         command.sync().map().version() <= shard->state().map().version();
}

// Returns an upper bound on what 1.1.0 charged for the comparisons, or at least kUnknownCost.
absl::StatusOr<int64_t> CommandConverter::MaxCompareCost(const kv::TxnRequest& txn,
                                                         bool follows_chosen) const {
  const kv::OperationCosts& costs = kv::RulesOf(kv::kInitialClusterVersion).costs;
  int64_t cost = 0;
  for (const kv::Compare& compare : txn.compare) {
    const bool reads_value = compare.target == kv::CompareTarget::kValue;
    if (!compare.range_end.empty() || (reads_value && !follows_chosen)) return kUnknownCost;
    ASSIGN_OR_RETURN(const size_t size, reads_value ? MaxValueSize(compare.key) : 0);
    cost += std::max(1 + static_cast<int64_t>(size / costs.value_bytes_per_key),
                     size > costs.value_bytes_per_key ? costs.min_value_read : 0);
  }
  for (const auto* branch : {&txn.success, &txn.failure}) {
    for (const kv::Operation& operation : *branch) {
      const auto* nested = std::get_if<kv::TxnRequest>(&operation);
      if (nested == nullptr) continue;
      ASSIGN_OR_RETURN(const int64_t nested_cost, MaxCompareCost(*nested, follows_chosen));
      cost += nested_cost;
    }
  }
  return cost;
}

absl::StatusOr<size_t> CommandConverter::MaxValueSize(const std::string& key) const {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, state_.Get(storage::Column::kCurrent, key, &bytes));
  kv::NewestRecord newest;
  if (found && !kv::DecodeNewest(bytes, &newest)) return kv::CorruptRecordError("version", key);
  const auto put = max_put_sizes_.find(key);
  return std::max(newest.version.value_size(), put == max_put_sizes_.end() ? 0 : put->second);
}

}  // namespace synod::conversion
