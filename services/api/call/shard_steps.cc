#include "services/api/call/shard_steps.h"

#include <algorithm>
#include <utility>

#include "common/etcd/shard_map.h"
#include "services/api/call/shard_waits.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/lease_reads.h"

namespace synod::api {
namespace {

constexpr absl::Duration kMaxCatchUpTime = absl::Seconds(2);

// Unlike Call::is_sharded(), this covers shards that were added while the call was running.
bool HasShardsNow(const Call& call) {
  return kv::IsSharded(call.backend().View()->shard_state());
}

// Commits a change in the root, and waits until all shards have copied it.
void WriteAndSync(Call& call, kv::Request request, WriteCallback then) {
  auto sync = [&call, then = std::move(then)](absl::StatusOr<kv::Result> result) {
    result.ok() ? AwaitCopies(call, *std::move(result), then) : then(std::move(result));
  };
  call.writer().Submit(std::move(request), std::move(sync));
}

void CompactAllShards(Call& call, const kv::CompactRequest& compaction, WriteCallback then) {
  if (!call.is_sharded()) return WriteAndSync(call, compaction, std::move(then));

  const auto on_prepared = [&call, compaction, then](const absl::Status& status) {
    if (!status.ok()) return then(ShardWaitError(call, status, ChangeState::kNotCommitted));
    call.ResetDeadline();
    WriteAndSync(call, compaction, then);
  };
  // Preparing the shards makes them do work, so the client must be authorized first.
  call.Authorize({.access = AdminAccess(), .linearizable = false, .on_error = then},
                 [&call, revision = compaction.revision, on_prepared] {
                   call.backend().sharding()->PrepareCompaction(revision, call.deadline().value(),
                                                                OnLoopOf(call, on_prepared));
                 });
}

void GrantInRoot(Call& call, const kv::LeaseGrantRequest& grant, WriteCallback then) {
  shardpb::Request request;
  request.mutable_grant_lease()->set_lease(grant.id);
  request.mutable_grant_lease()->set_ttl_seconds(grant.ttl);
  request.mutable_grant_lease()->set_user(call.authorizer().admitted_principal().user);
  auto done = [&call, grant,
               then = std::move(then)](const absl::StatusOr<shardpb::Response>& response) {
    if (!response.ok())
      return then(ShardWaitError(call, response.status(), ChangeState::kNotCommitted));
    call.ResetDeadline();
    then(kv::Result{.response = kv::LeaseGrantResponse{.id = grant.id, .ttl = grant.ttl}});
  };
  call.backend().sharding()->Call(etcd::kRootShard, std::move(request), call.BeginRootWait(),
                                  OnLoopOf(call, std::move(done)));
}

// Deletes the keys of a lease in the other shards, once `result` shows that the root has none left.
void EndLeaseInAllShards(Call& call, absl::StatusOr<kv::Result> result, const WriteCallback& then) {
  const auto* revoked =
      result.ok() ? std::get_if<kv::LeaseRevokeResponse>(&result->response) : nullptr;
  if (revoked == nullptr || revoked->more || !HasShardsNow(call)) return then(std::move(result));

  const auto done = [&call, then, in_root = *result](const absl::StatusOr<kv::Revision>& ended) {
    if (!ended.ok()) return then(ShardWaitError(call, ended.status(), ChangeState::kCommitted));
    kv::Result everywhere = in_root;
    everywhere.revision = *ended;
    if (!MustAlignWrite(call)) return then(std::move(everywhere));
    AlignWrite(call, *ended, [then, everywhere](const absl::Status& status) {
      status.ok() ? then(everywhere) : then(status);
    });
  };
  call.backend().sharding()->EndLease(
      {revoked->id, revoked->grant_id},
      UserToCheckInShards(*call.backend().View(), call.authorizer().admitted_principal()),
      call.deadline().value(), OnLoopOf(call, done));
}

void RevokeInAllShards(Call& call, const kv::LeaseRevokeRequest& revocation, WriteCallback then) {
  const auto submit = [&call, revocation, then] {
    call.writer().Submit(revocation, [&call, then](absl::StatusOr<kv::Result> result) {
      EndLeaseInAllShards(call, std::move(result), then);
    });
  };
  // A request that names a grant continues a revocation that has been checked.
  if (!call.is_sharded() || revocation.grant_id != 0) return submit();

  // The current users and map decide which shards must check the permissions on the keys.
  call.Authorize({.access = {.level = kv::RequiredAccess::Level::kAuthenticated}, .on_error = then},
                 submit);
}

}  // namespace

void WriteAcrossShards(Call& call, kv::Request request, WriteCallback then) {
  if (const auto* compaction = std::get_if<kv::CompactRequest>(&request))
    return CompactAllShards(call, *compaction, std::move(then));
  if (const auto* revocation = std::get_if<kv::LeaseRevokeRequest>(&request))
    return RevokeInAllShards(call, *revocation, std::move(then));
  if (const auto* grant = std::get_if<kv::LeaseGrantRequest>(&request)) {
    if (!call.is_in_root()) return GrantInRoot(call, *grant, std::move(then));
    return call.writer().Submit(*grant, std::move(then));
  }
  WriteAndSync(call, std::move(request), std::move(then));
}

void AwaitCopies(Call& call, kv::Result result, WriteCallback then) {
  if (!HasShardsNow(call)) return then(std::move(result));
  auto done = [&call, then = std::move(then),
               result = std::move(result)](const absl::Status& status) {
    if (!status.ok()) return then(ShardWaitError(call, status, ChangeState::kCommitted));
    then(result);
  };
  call.backend().sharding()->Sync(call.deadline().value(), OnLoopOf(call, std::move(done)));
}

void TryToCatchUp(Call& call, std::function<void()> then) {
  const bool leads_shards = call.is_sharded() && call.is_in_root();
  if ((!call.is_balanced() && !leads_shards) || !call.backend().has_leader()) return then();

  const MonotonicTime now = call.backend().Now();
  const MonotonicTime end = now + std::min(kMaxCatchUpTime, (call.deadline().value() - now) / 2);
  call.read_gate().Await(call.client(), end, [=, &call](group::Failure failure) {
    if (failure != group::Failure::kNone || !leads_shards) return then();
    AwaitRevision(call, kPresentRevision, end, [then](const RevisionWait&) { then(); });
  });
}

void RespondForWholeCluster(Call& call, const etcdserverpb::AlarmRequest& request,
                            etcdserverpb::AlarmResponse response, kv::Revision revision) {
  if (!call.is_sharded()) return call.Respond(std::move(response), revision);
  call.sharded_calls().RespondWithAlarms(call, request, std::move(response), revision);
}

absl::Status CheckNotStopped(const kv::ReadView& view) {
  const shardpb::ShardState* const state = view.shard_state();
  return kv::HasStopped(state) ? etcd::ShardStoppedError(state->name(), state->stop())
                               : absl::OkStatus();
}

absl::Status CheckOwnsUsers(const kv::ReadView& view) {
  return kv::IsRoot(view.shard_state()) ? absl::OkStatus() : RootOnlyError(*view.shard_state());
}

absl::Status AuthorizeRemoteLeaseKeys(const Call& call, const kv::ReadView& view) {
  if (!kv::IsSharded(view.shard_state())) return absl::OkStatus();
  kv::RequiredAccess access{.level = kv::RequiredAccess::Level::kAuthenticated};
  for (const shardpb::Range& range : view.shard_state()->map().ranges()) {
    if (range.owner() == etcd::kRootShard) continue;
    access.keys.push_back(
        {kv::PermissionType::kRead, {range.prefix(), etcd::PrefixEnd(range.prefix())}});
  }
  return call.authorizer().Authorize(access, view, [] { return false; });
}

std::optional<std::vector<std::string>> LeaseKeyReader::Read(Call& call, const kv::ReadView& view,
                                                             const kv::Lease& lease) {
  ScheduledRead& reader = call.reader();
  const bool has_walked = walked_grant_id_ == lease.grant_id;
  if (!has_walked && kv::IsSharded(view.shard_state())) {
    // Collect the keys from all shards, and then repeat the read.
    const auto done = [&call](const absl::Status& status) {
      if (!status.ok()) return call.reader().Fail(status);
      call.ResetDeadline();
      call.reader().Repeat();
    };
    walked_grant_id_ = lease.grant_id;
    walk_ = call.sharded_calls().NewLeaseKeyWalk(call, {lease.id, lease.grant_id}, &walked_, done);
    walk_->Start();
    return std::nullopt;
  }

  kv::ReadResult<std::vector<std::string>> keys;
  if (!has_walked) {
    keys = kv::KeysOfLease(view, lease.id, reader.limits());
  } else if (walked_.bytes > reader.limits().max_response_bytes) {
    keys = std::unexpected(kv::Error::kResponseTooLarge);
  } else {
    keys = walked_.keys;  // A copy, because the read may run again.
    std::ranges::sort(*keys);
  }
  if (keys) return *std::move(keys);
  reader.FailOrRestart(keys.error());
  return std::nullopt;
}

}  // namespace synod::api
