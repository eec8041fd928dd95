#include "services/api/call/shard_waits.h"

#include <algorithm>

#include "common/base/backoff.h"
#include "common/grpc/outcome.h"

namespace synod::api {
namespace {

// An unreachable shard makes an alignment fail, but the other shards have been aligned by then.
constexpr absl::Duration kMaxAlignmentWait = absl::Seconds(1);

void PollResource(const AdmittedCall& call, MonotonicTime deadline, Backoff backoff,
                  std::function<bool()> try_acquire, std::function<void(bool)> done) {
  backoff.Increase();
  call.loop().AddTimer(backoff.delay(), [&call, deadline, backoff, try_acquire, done] {
    if (call.cancelled() || call.backend().Now() >= deadline) return done(false);
    if (try_acquire()) return done(true);
    PollResource(call, deadline, backoff, try_acquire, done);
  });
}

}  // namespace

const shardpb::ShardMap& ShardMapOf(const kv::ReadView& view) {
  return view.shard_state() ? view.shard_state()->map() : shardpb::ShardMap::default_instance();
}

void SetClient(const ClientId& client, shardpb::Request& request) {
  request.mutable_client()->set_principal(client.principal);
  request.mutable_client()->set_connection(client.groups().back());
}

void AwaitResource(const AdmittedCall& call, MonotonicTime deadline,
                   std::function<bool()> try_acquire, std::function<void(bool)> done, Limit limit) {
  if (call.cancelled()) return done(false);
  if (try_acquire()) return done(true);
  call.RecordLimit(limit);
  PollResource(call, deadline, Backoff(absl::Milliseconds(2), absl::Milliseconds(100)),
               std::move(try_acquire), std::move(done));
}

absl::Status ShardWaitError(const AdmittedCall& call, const absl::Status& cause,
                            ChangeState change) {
  absl::Status error = OtherShardError(cause, change);
  const rpc::Execution execution = rpc::OutcomeOf(error).execution;
  if (call.environment().stopping)
    return rpc::WithOutcome(error, rpc::Reason::kStopping, execution);
  if (call.backend().Status().quorum_contact_age > call.options().quorum_contact_timeout)
    return rpc::WithOutcome(error, rpc::Reason::kIsolated, execution);
  return error;
}

void AwaitAlignment(const AdmittedCall& call, MonotonicTime deadline,
                    std::function<void(group::Failure)> done) {
  const MonotonicTime now = call.backend().Now();
  auto read = [&call, deadline, done = std::move(done)](const absl::StatusOr<kv::Revision>&) {
    call.read_gate().Await(call.client(), deadline, done);
  };
  call.backend().sharding()->Align({}, now + std::min(kMaxAlignmentWait, (deadline - now) / 2),
                                   OnLoopOf(call, std::move(read)));
}

}  // namespace synod::api
