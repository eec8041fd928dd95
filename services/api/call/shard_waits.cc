#include "services/api/call/shard_waits.h"

#include <algorithm>

#include "common/base/backoff.h"
#include "common/etcd/metadata.h"
#include "common/grpc/outcome.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

// A removed shard still has the key of the tags, and must not be able to exhaust the revisions.
constexpr kv::Revision kMaxProvenStep = kv::Revision{1} << 32;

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
  if (absl::IsPermissionDenied(cause)) return ToStatus(kv::Error::kPermissionDenied);
  absl::Status error = OtherShardError(cause, change);
  const rpc::Execution execution = rpc::OutcomeOf(error).execution;
  if (call.environment().stopping)
    return rpc::WithOutcome(error, rpc::Reason::kStopping, execution);
  if (call.backend().Status().quorum_contact_age > call.options().quorum_contact_timeout)
    return rpc::WithOutcome(error, rpc::Reason::kIsolated, execution);
  return error;
}

kv::Revision ProvenRevision(const kv::ReadView& view, const etcd::CallerClock& clock) {
  const auto [revision, tag] = clock.newest;
  const bool is_proven =
      revision > view.revision() && revision - view.revision() <= kMaxProvenStep &&
      view.shard_state() != nullptr && !view.shard_state()->clock_key().empty() &&
      tag == etcd::SignRevision(view.shard_state()->clock_key(), revision);
  return is_proven ? revision : view.revision();
}

void AwaitRevision(cluster::Backend& backend, const etcd::CallerClock& clock, kv::Revision revision,
                   MonotonicTime deadline, std::function<void(RevisionWait)> done) {
  const kv::Revision proven = std::min(revision, ProvenRevision(*backend.View(), clock));
  const auto on_raised = [=, &backend](const absl::Status& status) {
    if (!status.ok()) return done({revision, group::Failure::kTimeout});
    if (proven == revision) return done({revision});
    backend.sharding()->AlignReachable(deadline,
                                       [=](const absl::StatusOr<cluster::Alignment>& alignment) {
                                         if (!alignment.ok())
                                           return done({revision, group::Failure::kTimeout});
                                         done({.revision = revision, .alignment = *alignment});
                                       });
  };
  backend.sharding()->RaiseRevision(proven, deadline, on_raised);
}

void AwaitRevision(const AdmittedCall& call, kv::Revision revision, MonotonicTime deadline,
                   std::function<void(RevisionWait)> done) {
  AwaitRevision(call.backend(), call.caller_clock(), revision, deadline,
                OnLoopOf(call, std::move(done)));
}

// A range that moves later starts above the revision of its source. A member of another shard may
// receive a write before it has applied the map with that range.
bool MustAlignWrite(const AdmittedCall& call) {
  return call.is_sharded() && call.Metadata(etcd::kAlignWritesKey) != "false" &&
         (!call.is_in_root() || !ShardMapOf(*call.backend().View()).ranges().empty());
}

void AlignBeforeWrite(const AdmittedCall& call, std::function<void(group::Failure)> done) {
  cluster::Backend& backend = call.backend();
  auto on_aligned = [&backend,
                     done = std::move(done)](const absl::StatusOr<cluster::Alignment>& result) {
    if (result.ok()) return done(group::Failure::kNone);
    done(backend.has_leader() ? group::Failure::kTimeout : group::Failure::kNoLeader);
  };
  backend.sharding()->AlignWrite(backend.View()->revision() + 1,
                                 backend.Now() + call.options().request_timeout,
                                 OnLoopOf(call, std::move(on_aligned)));
}

void AlignWrite(const AdmittedCall& call, kv::Revision revision,
                std::function<void(const absl::Status&)> done) {
  auto on_aligned = [&call,
                     done = std::move(done)](const absl::StatusOr<cluster::Alignment>& result) {
    done(result.ok() ? absl::OkStatus()
                     : ShardWaitError(call, result.status(), ChangeState::kCommitted));
  };
  // The client's deadline does not apply, because a short one would skip a healthy shard.
  const MonotonicTime deadline = call.backend().Now() + call.options().request_timeout;
  call.backend().sharding()->AlignWrite(revision, deadline, OnLoopOf(call, std::move(on_aligned)));
}

std::string UserToCheckInShards(const kv::ReadView& view, const kv::Principal& principal) {
  if (!view.auth().enabled() || ShardMapOf(view).ranges().empty()) return "";
  const kv::User* const user = view.auth().FindUser(principal.user);
  return user != nullptr && kv::HasRole(*user, kv::AuthStore::kRoot) ? "" : principal.user;
}

}  // namespace synod::api
