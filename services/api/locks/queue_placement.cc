#include "services/api/locks/queue_placement.h"

#include <algorithm>
#include <limits>
#include <utility>

#include "services/api/call/shard_waits.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/placement_error.h"

namespace synod::api {
namespace {

constexpr absl::Duration kFreezePollInterval = absl::Milliseconds(100);

kv::Placement LocateKeys(const kv::ReadView& view, kv::KeyRange keys, kv::Revision revision = 0) {
  return view.shard_state() == nullptr ? kv::Placement()
                                       : kv::Locate(*view.shard_state(), keys, revision);
}

// Returns whether this shard has frozen the keys or is their previous owner.
bool HasFinalRevision(const kv::Placement& placement) {
  return placement.max_revision != std::numeric_limits<kv::Revision>::max();
}

}  // namespace

void RequireWholeQueue(const Call& call, const CandidateRange& candidates, kv::TxnRequest& txn) {
  if (!call.is_sharded()) return;
  // This range never runs, but a shard rejects a transaction that names keys of another.
  kv::TxnRequest whole_queue;
  whole_queue.failure.emplace_back(
      kv::RangeRequest{.key = candidates.begin, .range_end = candidates.end});
  txn.success.emplace_back(std::move(whole_queue));
}

absl::Status CheckQueueIsHere(const kv::ReadView& view, const CandidateRange& candidates,
                              kv::Revision revision, kv::Revision position) {
  const kv::Placement placement = LocateKeys(view, candidates.keys(), revision);
  if (position != 0 && HasFinalRevision(placement))
    position = std::max(position, placement.max_revision + 1);
  return PlacementError(placement, position);
}

absl::StatusOr<kv::Revision> CheckJoinedQueueIsHere(const kv::ReadView& view,
                                                    const CandidateRange& candidates) {
  // The queue was frozen during this call, so its frozen state is recent enough. Candidates thus
  // keep waiting through a move that is aborted.
  const kv::Placement placement = LocateKeys(view, candidates.keys());
  const bool is_frozen_here =
      placement.kind == kv::Placement::Kind::kFrozen && HasFinalRevision(placement);
  if (!placement.is_local() && !is_frozen_here) return PlacementError(placement);
  return std::min(view.revision(), placement.max_revision);
}

bool IsQueueMoving(const absl::Status& error) {
  return RedirectOf(error).has_value();
}

void WithdrawAfterMove(Call& call, const kv::KeyValue& own_key, std::function<void()> withdraw_here,
                       std::function<void(const absl::Status&)> done) {
  if (call.environment().stopping) return done(ToStatus(group::Failure::kStopped));
  const kv::Placement placement = LocateKeys(*call.backend().View(), {own_key.key, ""});
  if (placement.is_local()) return withdraw_here();
  if (placement.kind == kv::Placement::Kind::kFrozen) {
    call.loop().AddTimer(kFreezePollInterval, [=, &call, &own_key] {
      WithdrawAfterMove(call, own_key, withdraw_here, done);
    });
    return;
  }

  // The root passes the request on to the owner.
  call.ResetDeadline();
  shardpb::Request request;
  request.mutable_withdraw()->set_key(own_key.key);
  request.mutable_withdraw()->set_create_revision(own_key.create_revision);
  request.mutable_withdraw()->set_mod_revision(own_key.mod_revision);
  const auto on_response = [&call, done](const absl::StatusOr<shardpb::Response>& response) {
    done(response.ok() ? absl::OkStatus()
                       : ShardWaitError(call, response.status(), ChangeState::kNone));
  };
  call.backend().sharding()->Call(etcd::kRootShard, std::move(request), call.deadline().value(),
                                  OnLoopOf(call, on_response));
}

}  // namespace synod::api
