#include "services/sharding/calls/shard_handlers.h"

#include <algorithm>
#include <functional>
#include <string>
#include <utility>

#include "services/api/auth/shared_logins.h"
#include "services/api/locks/candidates.h"
#include "services/api/wire/error_table.h"
#include "services/replication/interface/sharding.h"
#include "services/sharding/calls/lease_keys.h"
#include "services/store/kv/shard/placement.h"

namespace synod::sharding {
namespace {

using ShardCallers = cluster::Sharding::Callers;

// Every LeaseRevoke call can cause a read, so the queue is as long as that for range reads.
constexpr size_t kMaxQueuedLeaseKeyReads = 16'384;

constexpr std::pair<shardpb::Request::KindCase, ShardCallers> kEtcdShardRequests[] = {
    {shardpb::Request::kExtendLogin, ShardCallers::kAnyShard},
    {shardpb::Request::kFindLogin, ShardCallers::kAnyShard},
    {shardpb::Request::kGrantLease, ShardCallers::kAnyShard},
    {shardpb::Request::kWithdraw, ShardCallers::kAnyShard},
    {shardpb::Request::kObserve, ShardCallers::kRoot},
};

}  // namespace

ShardHandlers::ShardHandlers(api::CallEnvironment* environment)
    : environment_(*environment),
      backend_(*environment->backend),
      lease_key_reads_(environment, {{shardpb::Request::kLeaseKeys, ReadLeaseKeyPage}},
                       environment->options.memory.Scale(kMaxQueuedLeaseKeyReads)) {
  if (backend_.sharding() == nullptr) return;
  for (const auto& [kind, callers] : kEtcdShardRequests)
    backend_.sharding()->SetHandler(kind, callers, std::bind_front(&ShardHandlers::Serve, this));
}

ShardHandlers::~ShardHandlers() {
  if (backend_.sharding() == nullptr) return;
  for (const auto& [kind, callers] : kEtcdShardRequests)
    backend_.sharding()->SetHandler(kind, callers, nullptr);
}

void ShardHandlers::Serve(const shardpb::Request& request, MonotonicTime deadline, Callback done) {
  if (request.has_observe()) return Observe(request.observe(), std::move(done));
  // Reject the request during startup, because a member that is still catching up would report that
  // valid logins have expired.
  if (!environment_.startup_gate.is_open()) return done(api::StillStartingError());
  api::SharedLogins& logins = environment_.logins.shared();
  if (request.has_extend_login())
    return logins.ServeExtension(request.extend_login(), deadline, std::move(done));
  if (request.has_find_login())
    return logins.ServeLookup(request.find_login(), deadline, std::move(done));
  if (request.has_grant_lease())
    return GrantLease(request.grant_lease(), deadline, std::move(done));
  Withdraw(request, deadline, std::move(done));
}

void ShardHandlers::Observe(const shardpb::ObserveRequest& request, Callback done) {
  const std::shared_ptr<const kv::ReadView> view = backend_.View();
  if (view->shard_state() == nullptr)
    return done(absl::UnavailableError("synod: this member has no shard map yet"));
  environment_.move_conflict_detector.Observe(request, *view->shard_state(), std::move(done));
}

void ShardHandlers::GrantLease(const shardpb::GrantLeaseRequest& request, MonotonicTime deadline,
                               Callback done) {
  if (request.lease() == 0 || request.ttl_seconds() > kv::kMaxLeaseTtl)
    return done(absl::InvalidArgumentError("synod: invalid lease ID or TTL"));
  const int64_t ttl = std::max(request.ttl_seconds(), environment_.options.min_lease_ttl_seconds);
  Propose(kv::LeaseGrantRequest{request.lease(), ttl}, request.user(), deadline, std::move(done));
}

void ShardHandlers::Withdraw(const shardpb::Request& request, MonotonicTime deadline,
                             Callback done) {
  const std::string& key = request.withdraw().key();
  if (key.empty()) return done(api::ToStatus(kv::Error::kEmptyKey));
  const std::shared_ptr<const kv::ReadView> view = backend_.View();
  // Other shards can call only the root, so the root forwards the request to the key's owner.
  if (const shardpb::ShardState* state = view->shard_state();
      state != nullptr && kv::IsRoot(state)) {
    const std::string owner(etcd::ShardFor(etcd::FindRange(state->map(), key)));
    if (owner != state->name())
      return backend_.sharding()->Call(owner, request, deadline, std::move(done));
  }
  Propose(api::TxnToWithdraw({.key = key,
                              .create_revision = request.withdraw().create_revision(),
                              .mod_revision = request.withdraw().mod_revision()}),
          /*user=*/"", deadline, std::move(done));
}

void ShardHandlers::Propose(kv::Request request, const std::string& user, MonotonicTime deadline,
                            Callback done) {
  kv::Command command{std::move(request), {.principal = {user}, .member = environment_.self}};
  const kv::Error rejection = backend_.CheckAdmission(command.request, command.header);
  if (rejection != kv::Error::kNone) return done(api::ToStatus(rejection));
  backend_.Propose(std::move(command), deadline,
                   [done = std::move(done)](const group::ProposeOutcome& outcome) {
                     if (outcome.failure != group::Failure::kNone)
                       return done(api::ToStatus(outcome.failure));
                     const kv::Error error = outcome.result.error;
                     // Accept an existing lease, because an earlier attempt may have granted the
                     // lease.
                     if (error != kv::Error::kNone && error != kv::Error::kLeaseExists)
                       return done(api::ToStatus(error));
                     done(shardpb::Response());
                   });
}

}  // namespace synod::sharding
