// Converts the commands in the log of release 1.1.0.
//
// Another member may have applied such a command already, under the rules of 1.1.0. A command is
// therefore converted only if it is known to have the same effect under today's rules. The output
// depends on nothing but the command, so that all members convert a Paxos value to the same bytes.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CONVERSION_OLD_COMMANDS_H_
#define SYNOD_SERVICES_TOOLS_CONVERSION_OLD_COMMANDS_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/command/command.h"

namespace synod::conversion {

class CommandConverter {
 public:
  // `state` is the converted state, and must outlive this object.
  explicit CommandConverter(const storage::EngineReader& state) : state_(state) {}

  // Must be called for the commands after the state, in log order. `follows_chosen` says whether
  // all earlier slots are known to be chosen. Returns NeedsCleanStopError() if the command could
  // have another effect today.
  absl::StatusOr<std::string> Convert(absl::string_view bytes, bool follows_chosen);

 private:
  absl::StatusOr<bool> HasSameEffect(const kv::Command& command, bool follows_chosen) const;
  absl::StatusOr<bool> KeepsShardMap(const kv::ShardRequest& request) const;
  absl::StatusOr<int64_t> MaxCompareCost(const kv::TxnRequest& txn, bool follows_chosen) const;
  absl::StatusOr<size_t> MaxValueSize(const std::string& key) const;
  void NotePuts(const auto& request);

  const storage::EngineReader& state_;
  absl::flat_hash_map<std::string, size_t> max_put_sizes_;  // By key, for the commands so far.
};

}  // namespace synod::conversion

#endif  // SYNOD_SERVICES_TOOLS_CONVERSION_OLD_COMMANDS_H_
