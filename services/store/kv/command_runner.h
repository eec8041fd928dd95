// Executes the commands of a log slot in order. Each command sees the effects of the previous ones.
// The rest of the state machine (state_machine.h) handles the engine, snapshots, and read views.
//
// A runner is used for a single slot. Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_COMMAND_RUNNER_H_
#define SYNOD_SERVICES_STORE_KV_COMMAND_RUNNER_H_

#include <cstddef>
#include <memory>
#include <optional>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/dedup/table.h"
#include "services/store/kv/model/request_budget.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/mutation.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/mvcc/write_set.h"
#include "services/store/kv/shard/shard_commands.h"
#include "services/store/kv/txn.h"

namespace synod::kv {

class CommandRunner {
 public:
  // The state that commands modify. Must outlive the runner.
  struct Deps {
    WriteSet& writes;
    State& state;  // the runner updates the revisions and the cluster version
    Alarms& alarms;
    std::shared_ptr<const AuthStore>& auth;     // copy-on-write, so older views are unaffected
    std::shared_ptr<const ShardRecord>& shard;  // likewise; null if the cluster was never sharded
    const DedupLimits& dedup_limits;
    DedupCache& dedup_cache;
  };

  explicit CommandRunner(const Deps& deps)
      : rules_(RulesOf(deps.state.cluster_version)),
        writes_(deps.writes),
        state_(deps.state),
        alarms_(deps.alarms),
        auth_(deps.auth),
        shard_(deps.shard),
        dedup_table_(deps.writes, deps.state, deps.dedup_limits, deps.dedup_cache) {}

  // Returns FailedPrecondition if the command cannot be decoded. Engine errors are returned
  // unchanged.
  absl::StatusOr<Result> Run(absl::string_view command);

  // Must be called after the slot's last command. Engine errors are returned unchanged.
  absl::Status Finish() { return dedup_table_.Flush(); }

  // Returns the total size, in bytes, of the key-value pairs in the most recent response.
  size_t response_bytes() const { return response_bytes_; }

 private:
  // Returns the authorization error for the user who sent the command, or kNone.
  absl::StatusOr<Error> Authorize(const Command& command) const;
  // Authorizes and executes the command.
  absl::StatusOr<Result> Execute(const Command& command);
  // Like Execute(), but if the command is a retry, returns its earlier result from the
  // deduplication table (dedup/table.h).
  absl::StatusOr<Result> ExecuteDeduplicated(const Command& command);

  RevisionBounds bounds() const { return {state_.revision, state_.compact_revision}; }
  // Returns the limit that the proposer has chosen, or `default_limit` if it has chosen none.
  template <class T>
  T AllowanceOr(T default_limit) const {
    return header_->allowance > 0 ? header_->allowance : default_limit;
  }
  // Returns the budget beyond which the reads for a response are deferred.
  RequestBudget NewResponseBudget() const;
  // Returns the branches to run, or nullopt if the comparisons exceed the allowance.
  absl::StatusOr<std::optional<TxnPath>> CompareWithinAllowance(const TxnRequest& request) const;
  ClusterVersionRules RevocationRules() const;  // Applies the allowance to the limits.
  ShardCommands shard_commands() {
    return ShardCommands({writes_, state_, shard_, auth_, dedup_table_});
  }
  Result MakeResult(Response response) const;
  Result Reject(Error error) const;
  template <class T>
  absl::StatusOr<Result> FinishMutation(const Mutation& mutation, absl::StatusOr<T> response,
                                        const RequestBudget& budget);

  // One overload per request type.
  absl::StatusOr<Result> Handle(const PutRequest& request);
  absl::StatusOr<Result> Handle(const DeleteRangeRequest& request);
  absl::StatusOr<Result> Handle(const TxnRequest& request);
  absl::StatusOr<Result> Handle(const CompactRequest& request);
  absl::StatusOr<Result> Handle(const AlarmRequest& request);
  absl::StatusOr<Result> Handle(const LeaseGrantRequest& request);
  absl::StatusOr<Result> Handle(const LeaseRevokeRequest& request);
  absl::StatusOr<Result> Handle(const LeaseCheckpointRequest& request);
  absl::StatusOr<Result> Handle(const AuthRequest& request);
  absl::StatusOr<Result> Handle(const OpenSessionRequest& request);  // see dedup/table.h
  absl::StatusOr<Result> Handle(const RaiseClusterVersionRequest& request);
  absl::StatusOr<Result> Handle(const RecordBackupRequest& request);
  absl::StatusOr<Result> Handle(const ExtendLoginRequest& request);
  absl::StatusOr<Result> Handle(const ShardRequest& request);
  absl::StatusOr<Result> Handle(const MarkTimeRequest& request);
  absl::StatusOr<Result> Handle(const StandbyRequest& request);
  absl::StatusOr<Result> Handle(const BalancerRecordsRequest& request);

  const ClusterVersionRules& rules_;  // as of the start of the slot, for all of its commands
  WriteSet& writes_;
  State& state_;
  Alarms& alarms_;
  std::shared_ptr<const AuthStore>& auth_;
  std::shared_ptr<const ShardRecord>& shard_;
  DedupTable dedup_table_;
  const CommandHeader* header_ = nullptr;  // header of the command that is being executed
  size_t response_bytes_ = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_COMMAND_RUNNER_H_
