#include "services/api/shard_handlers.h"

#include <algorithm>
#include <functional>
#include <string>
#include <utility>

#include "absl/synchronization/mutex.h"
#include "services/api/auth/shared_logins.h"
#include "services/api/locks/candidates.h"
#include "services/api/shard/lease_keys.h"
#include "services/api/wire/error_table.h"
#include "services/replication/cluster/interface/sharding.h"
#include "services/store/kv/shard/placement.h"

namespace synod::api {
namespace {

using ShardCallers = cluster::Sharding::Callers;

constexpr std::pair<shardpb::Request::KindCase, ShardCallers> kEtcdShardRequests[] = {
    {shardpb::Request::kExtendLogin, ShardCallers::kAnyShard},
    {shardpb::Request::kFindLogin, ShardCallers::kAnyShard},
    {shardpb::Request::kLeaseKeys, ShardCallers::kRoot},
    {shardpb::Request::kGrantLease, ShardCallers::kAnyShard},
    {shardpb::Request::kWithdraw, ShardCallers::kAnyShard},
};

}  // namespace

// A linearizable read can complete after the server and its thread pools have been destroyed.
struct ShardHandlers::ReadPool {
  explicit ReadPool(FairPool* server_pool) : pool(server_pool) {}

  group::Failure Post(std::function<void()> read) {
    absl::MutexLock lock(&mutex);
    if (pool == nullptr) return group::Failure::kStopped;
    return pool->Post(ClientId(), std::move(read)) ? group::Failure::kNone
                                                   : group::Failure::kOverloaded;
  }

  absl::Mutex mutex;
  FairPool* pool ABSL_GUARDED_BY(mutex);
};

ShardHandlers::ShardHandlers(CallEnvironment* environment)
    : environment_(*environment),
      backend_(*environment->backend),
      read_pool_(std::make_shared<ReadPool>(&environment->range_read_pool)) {
  if (backend_.sharding() == nullptr) return;
  for (const auto& [kind, callers] : kEtcdShardRequests)
    backend_.sharding()->SetHandler(kind, callers, std::bind_front(&ShardHandlers::Serve, this));
}

ShardHandlers::~ShardHandlers() {
  if (backend_.sharding() == nullptr) return;
  for (const auto& [kind, callers] : kEtcdShardRequests)
    backend_.sharding()->SetHandler(kind, callers, nullptr);
  absl::MutexLock lock(&read_pool_->mutex);
  read_pool_->pool = nullptr;
}

void ShardHandlers::Serve(const shardpb::Request& request, MonotonicTime deadline, Callback done) {
  // A member that is still catching up would report that valid logins have expired.
  if (!environment_.startup_gate.is_open()) return done(StillStartingError());
  SharedLogins& logins = environment_.logins.shared();
  if (request.has_extend_login())
    return logins.ServeExtension(request.extend_login(), deadline, std::move(done));
  if (request.has_find_login())
    return logins.ServeLookup(request.find_login(), deadline, std::move(done));
  if (request.has_lease_keys())
    return ReadLeaseKeys(request.lease_keys(), deadline, std::move(done));
  if (request.has_grant_lease())
    return GrantLease(request.grant_lease(), deadline, std::move(done));
  Withdraw(request, deadline, std::move(done));
}

void ShardHandlers::ReadLeaseKeys(const shardpb::LeaseKeysRequest& request, MonotonicTime deadline,
                                  Callback done) {
  const auto read = [&backend = backend_, request, deadline, done] {
    const std::shared_ptr<const kv::ReadView> view = backend.View();
    if (view->shard_state() == nullptr) return done(StillStartingError());
    done(ReadLeaseKeyPage(*view, request, [&] { return backend.Now() >= deadline; }));
  };
  backend_.AwaitReadable(deadline, [pool = read_pool_, read, done](group::Failure failure) {
    if (failure == group::Failure::kNone) failure = pool->Post(read);
    if (failure != group::Failure::kNone) done(ToStatus(failure));
  });
}

void ShardHandlers::GrantLease(const shardpb::GrantLeaseRequest& request, MonotonicTime deadline,
                               Callback done) {
  if (request.lease() == 0 || request.ttl_seconds() > kv::kMaxLeaseTtl)
    return done(absl::InvalidArgumentError("synod: invalid lease ID or TTL"));
  const int64_t ttl = std::max(request.ttl_seconds(), environment_.options.min_lease_ttl_seconds);
  Propose(kv::LeaseGrantRequest{request.lease(), ttl}, deadline, std::move(done));
}

void ShardHandlers::Withdraw(const shardpb::Request& request, MonotonicTime deadline,
                             Callback done) {
  const std::string& key = request.withdraw().key();
  if (key.empty()) return done(ToStatus(kv::Error::kEmptyKey));
  const std::shared_ptr<const kv::ReadView> view = backend_.View();
  if (const shardpb::ShardState* state = view->shard_state();
      state != nullptr && kv::IsRoot(state)) {
    const std::string owner(etcd::ShardFor(etcd::FindRange(state->map(), key)));
    if (owner != state->name())
      return backend_.sharding()->Call(owner, request, deadline, std::move(done));
  }
  Propose(TxnToWithdraw({.key = key,
                         .create_revision = request.withdraw().create_revision(),
                         .mod_revision = request.withdraw().mod_revision()}),
          deadline, std::move(done));
}

void ShardHandlers::Propose(kv::Request request, MonotonicTime deadline, Callback done) {
  kv::Command command{std::move(request), {.member = environment_.self}};
  const kv::Error rejection = backend_.CheckAdmission(command.request, command.header);
  if (rejection != kv::Error::kNone) return done(ToStatus(rejection));
  backend_.Propose(std::move(command), deadline,
                   [done = std::move(done)](const group::ProposeOutcome& outcome) {
                     if (outcome.failure != group::Failure::kNone)
                       return done(ToStatus(outcome.failure));
                     const kv::Error error = outcome.result.error;
                     if (error != kv::Error::kNone && error != kv::Error::kLeaseExists)
                       return done(ToStatus(error));
                     done(shardpb::Response());
                   });
}

}  // namespace synod::api
