// Finds the puts of damaged values in the local acceptor log. The log records neither revisions nor
// whether a put took effect, so the search requires one of two proofs:
//
//   - group::RecentPuts names the command, and that command has only one such value for the key.
//   - A put or an import has the key, the size and the checksum of the damaged record.
//
// Thread safety: stateless.
#ifndef SYNOD_SERVICES_CLUSTER_REPAIR_LOG_SEARCH_H_
#define SYNOD_SERVICES_CLUSTER_REPAIR_LOG_SEARCH_H_

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <variant>

#include "absl/functional/function_ref.h"
#include "services/group/pipeline/applied_state.h"
#include "services/kv/command/command.h"
#include "services/kv/mvcc/damage.h"
#include "services/kv/shard/placement.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::cluster {

// Visits the commands that `log` holds for `slot`. Returns false if the slot is unavailable.
bool VisitCommands(const storage::AcceptorLog& log, Slot slot,
                   absl::FunctionRef<void(paxos::CommandId, const kv::Command&)> visit);

// Returns the sharding command in `request`, or an empty command if there is none.
shardpb::Command ShardCommandOf(const kv::Request& request);

// Visits the operations of type T in all branches of a kv::Request or a kv::Operation.
template <class T, class Variant>
void VisitOperations(const Variant& request, const auto& visit) {
  if (const auto* match = std::get_if<T>(&request)) visit(*match);
  if (const auto* txn = std::get_if<kv::TxnRequest>(&request)) {
    for (const kv::Operation& operation : txn->success) VisitOperations<T>(operation, visit);
    for (const kv::Operation& operation : txn->failure) VisitOperations<T>(operation, visit);
  }
}

// What is still readable of a record in the value log.
class DamagedRecord {
 public:
  DamagedRecord(storage::ValueExtent address, const storage::EngineReader& reader);

  size_t value_bytes() const { return address_.size - storage::kValueHeaderBytes; }
  bool has_checksum() const { return checksum_ != 0; }
  // Returns true if the checksum shows that the record held `value`.
  bool Matches(absl::string_view value) const;

 private:
  storage::ValueExtent address_;
  uint32_t checksum_ = 0;
  size_t contents_hash_ = 0;
};

using DamagedRecords = std::map<kv::VersionId, DamagedRecord>;

// Calls `found` once for each value that it finds. May read the whole log. Unreadable slots are
// skipped.
void SearchLog(const storage::AcceptorLog& log, const group::AppliedState& state,
               DamagedRecords records, kv::IsCancelled is_cancelled,
               absl::FunctionRef<void(const kv::VersionId&, const std::string& value)> found);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_REPAIR_LOG_SEARCH_H_
