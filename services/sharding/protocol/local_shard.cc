#include "services/sharding/protocol/local_shard.h"

#include "services/store/kv/probe_write.h"

namespace synod::sharding {
namespace {

absl::Status ConsensusError(group::Failure failure) {
  switch (failure) {
    case group::Failure::kNoLeader:
      return absl::UnavailableError("synod: no leader");
    case group::Failure::kOverloaded:
      return absl::UnavailableError("synod: the member is overloaded");
    case group::Failure::kStopped:
      return absl::UnavailableError("synod: the member is stopping");
    default:
      return absl::UnavailableError("synod: the members did not reach consensus in time");
  }
}

}  // namespace

LocalShard::LocalShard(const ShardOptions& shard_options, NodeId member, const Deps& deps)
    : options(shard_options),
      self(member),
      process_id(options.random()),
      backend(*deps.backend),
      logger(*deps.logger),
      exit(deps.exit),
      tasks(deps.clock, deps.workers->New(group::WorkerKind::kLeaderTasks)),
      disk_tasks(deps.clock, deps.workers->New(group::WorkerKind::kCatchUp)),
      clock_(*deps.clock) {}

void LocalShard::Read(MonotonicTime deadline, ShardCallback<ShardView> done) {
  backend.AwaitReadable(
      deadline, tasks.Bind<group::Failure>([this, done = std::move(done)](group::Failure failure) {
        if (failure != group::Failure::kNone) return done(ConsensusError(failure));
        done(View());
      }));
}

void LocalShard::Commit(const shardpb::Command& command, MonotonicTime deadline,
                        ShardCallback<bool> done) {
  done = tasks.Bind(std::move(done));
  kv::Command proposal{kv::ShardRequest{command.SerializeAsString()}, {.member = self}};
  kv::Error error = backend.CheckAdmission(proposal.request, proposal.header);
  // A command that needs a damaged record would stop the applier, so it must not enter the log.
  if (error == kv::Error::kNone && backend.may_be_damaged())
    error = kv::ProbeWrite(*backend.View(), proposal.request, [] { return false; });
  if (error != kv::Error::kNone) return done(ToStatus(error));
  auto on_applied = [done = std::move(done)](const group::ProposeOutcome& outcome) {
    if (outcome.failure != group::Failure::kNone) return done(ConsensusError(outcome.failure));
    if (outcome.result.error != kv::Error::kNone) return done(ToStatus(outcome.result.error));
    done(std::get<kv::ShardResponse>(outcome.result.response).is_accepted);
  };
  backend.Propose(std::move(proposal), deadline, std::move(on_applied));
}

void LocalShard::CommitStop(shardpb::Stop::Reason reason, std::string evidence, int64_t map_version,
                            std::function<void()> done) {
  shardpb::Command command;
  shardpb::StopServing& stop = *command.mutable_stop_serving();
  stop.mutable_stop()->set_reason(reason);
  stop.mutable_stop()->set_evidence(std::move(evidence));
  stop.set_map_version(map_version);
  Commit(command, Now() + kShardProbeTimeout, [done](const absl::StatusOr<bool>&) { done(); });
}

absl::Status LocalShard::ToStatus(kv::Error error) {
  switch (error) {
    case kv::Error::kWrongShard:
      return absl::AbortedError("synod: the shard map has changed");
    case kv::Error::kNoSpace:
    case kv::Error::kCorrupt:
      return absl::AbortedError("synod: the shard has an active alarm");
    default:
      return absl::UnavailableError("synod: the member cannot read its state");
  }
}

}  // namespace synod::sharding
