#include "services/api/call/shard_waits.h"

#include <algorithm>
#include <variant>

#include "absl/strings/numbers.h"
#include "common/base/backoff.h"
#include "common/etcd/metadata.h"
#include "common/grpc/outcome.h"
#include "services/store/kv/dedup/request_id.h"

namespace synod::api {
namespace {

// An unreachable shard makes an alignment fail, but the other shards have been aligned by then.
constexpr absl::Duration kMaxAlignmentWait = absl::Seconds(1);

struct ShardDependencyCollector {
  void operator()(const kv::PutRequest& put) {
    if (put.lease != 0) found.leases.push_back(put.lease);
  }
  void operator()(const kv::RangeRequest& range) {
    found.revision = std::max(found.revision, range.revision);
  }
  void operator()(const kv::TxnRequest& txn) {
    for (const auto* branch : {&txn.success, &txn.failure}) {
      for (const kv::Operation& operation : *branch) std::visit(*this, operation);
    }
  }
  template <class Other>
  void operator()(const Other&) {}

  ShardDependencies& found;
};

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

bool IsRoutedByNewerMap(const AdmittedCall& call) {
  const absl::string_view text = call.Metadata(etcd::kMapVersionKey);
  int64_t version = 0;
  if (text.empty() || !absl::SimpleAtoi(text, &version)) return false;
  const std::shared_ptr<const kv::ReadView> view = call.backend().View();
  return version > (view->shard_state() != nullptr ? view->shard_state()->map().version() : 0);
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

ShardDependencies FindShardDependencies(const kv::Request& request, absl::string_view request_id) {
  ShardDependencies found;
  if (const auto id = kv::ParseRequestId(request_id)) found.revision = id->revision;
  std::visit(ShardDependencyCollector{found}, request);
  std::ranges::sort(found.leases);
  found.leases.erase(std::unique(found.leases.begin(), found.leases.end()), found.leases.end());
  return found;
}

}  // namespace synod::api
