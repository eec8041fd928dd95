#include "tests/sim/sharding/shard_api.h"

#include <algorithm>
#include <utility>

#include "common/etcd/metadata.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/placement_error.h"
#include "services/sharding/calls/read_placement.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

constexpr absl::Duration kNodeCallTimeout = absl::Seconds(2);
// A real node waits this long. After healing, a call may still wait for a batch whose command was
// lost earlier, and that batch is repeated only after kBatchCallTimeout.
constexpr absl::Duration kHealedNodeCallTimeout = absl::Seconds(7);

using SharedNodeCall = std::shared_ptr<const NodeCall>;

MonotonicTime DeadlineOf(const NodeCall& call) {
  return call.world.loop.now() + (call.world.is_healed ? kHealedNodeCallTimeout : kNodeCallTimeout);
}

void RejectCall(const NodeCall& call, const absl::Status& status) {
  if (call.operation->write) return call.respond(status, WriteReply{Outcome::kRejected, {}});
  call.respond(status, ReadReply{Outcome::kRejected, {}});
}

void ServeRead(const NodeCall& call) {
  const kv::RangeRequest& request = call.operation->read;
  const auto view = call.node.member().View();
  kv::Revision revision = view->revision();
  const auto fail = [&call](const absl::Status& status, kv::Error error) {
    call.respond(status, ReadReply{Outcome::kOk, {}, 0, error});
  };
  const bool skips_ownership = call.world.IsInjected(Bug::kReadWithoutOwnership) &&
                               request.revision == 0 && !MaySpanShards(call.operation->keys);
  if (view->shard_state() != nullptr && !skips_ownership) {
    const auto placed = sharding::PlaceRead(*view, request, /*replayed_revision=*/0);
    if (!placed.ok())
      return fail(placed.status(), absl::IsOutOfRange(placed.status()) ? kv::Error::kCompacted
                                                                       : kv::Error::kWrongShard);
    if (placed->must_gather)
      return fail(api::ToStatus(kv::Error::kWrongShard), kv::Error::kWrongShard);
    if (!call.world.IsInjected(Bug::kHeaderAboveFinal))
      revision = std::min(revision, placed->max_revision);
    if (etcd::ShardFor(etcd::FindRange(view->shard_state()->map(), request.key)) != call.shard.name)
      call.world.shard_coverage.Hit(ShardPoint::kReadFromPreviousOwner);
  }
  auto response = view->Range(request);
  if (!response) return fail(api::ToStatus(response.error()), response.error());
  if (!skips_ownership)
    call.world.checker.OnReported(call.shard.name, call.operation->keys, revision);
  call.respond(absl::OkStatus(), ReadReply{Outcome::kOk, *std::move(response), revision});
}

// Returns true if the bug has responded to the call.
bool InjectWriteBugs(const NodeCall& call, kv::CommandHeader& header) {
  const auto view = call.node.member().View();
  if (view->shard_state() == nullptr) return false;
  if (call.world.IsInjected(Bug::kAcceptOldRequestId) && !header.request_id.empty() &&
      call.operation->result && call.operation->shard != call.shard.name)
    header.request_id = Concat(view->revision(), "/", call.operation->id);
  if (!call.world.IsInjected(Bug::kOwnershipBeforeDedup) || !header.session) return false;
  kv::Result result{kv::Error::kWrongShard, {}};
  result.placement =
      std::make_shared<kv::Placement>(kv::Locate(*view->shard_state(), *call.operation->write));
  if (result.placement->is_local()) return false;
  call.respond(api::WriteError(result, /*is_in_session=*/true), WriteReply{Outcome::kOk, result});
  return true;
}

void ServeAdmittedCall(const SharedNodeCall& call);

bool MustAlign(const NodeCall& call) {
  const auto view = call.node.member().View();
  const shardpb::ShardState* const state = view->shard_state();
  return call.operation->is_aligned && state != nullptr &&
         (!kv::IsRoot(state) || !state->map().ranges().empty());
}

void AlignAndRespond(const SharedNodeCall& call, WriteReply reply) {
  const auto on_aligned = [call, reply](const absl::StatusOr<cluster::Alignment>& alignment) {
    if (!alignment.ok()) {
      return call->respond(api::OtherShardError(alignment.status(), api::ChangeState::kCommitted),
                           WriteReply{Outcome::kAmbiguous, {}});
    }
    ShardedWorld& world = call->world;
    if (alignment->is_complete || !world.has_faults)
      world.aligned_revision = std::max(world.aligned_revision, reply.result.revision);
    world.acknowledged_revision = std::max(world.acknowledged_revision, reply.result.revision);
    call->respond(absl::OkStatus(), reply);
  };
  call->node.member().sharding()->AlignWrite(reply.result.revision, DeadlineOf(*call), on_aligned);
}

void ProposeWrite(const SharedNodeCall& call, std::vector<kv::LeaseGrantId> grants,
                  Slot lease_check_slot) {
  kv::CommandHeader header{.request_id = call->operation->request_id,
                           .session = etcd::ParseSessionWrite(call->headers.Get(etcd::kSessionKey)),
                           .lease_grants = std::move(grants),
                           .lease_check_slot = lease_check_slot,
                           .min_revision = call->operation->clock_revision};
  if (call->world.IsInjected(Bug::kSkipLeaseFence)) header.lease_check_slot = Slot();
  if (call->world.IsInjected(Bug::kIgnoreCallerClock)) header.min_revision = 0;
  if (InjectWriteBugs(*call, header)) return;
  const auto done = [call, is_in_session = header.session.has_value()](WriteReply reply) {
    if (reply.result.error == kv::Error::kStaleLeaseCheck) return ServeAdmittedCall(call);
    const absl::Status status = reply.failure != group::Failure::kNone
                                    ? api::ToStatus(reply.failure)
                                    : api::WriteError(reply.result, is_in_session);
    if (status.ok() && MustAlign(*call)) return AlignAndRespond(call, std::move(reply));
    call->respond(status, std::move(reply));
  };
  const auto record_attempt = [call](paxos::CommandId id) {
    if (call->operation->keys.any())
      call->world.checker.OnProposed(call->shard.name, id, call->operation);
  };
  call->node.Submit({*call->operation->write, std::move(header)}, record_attempt, done);
}

void CheckLeaseAndPropose(const SharedNodeCall& call) {
  const auto* const put = std::get_if<kv::PutRequest>(&*call->operation->write);
  if (put == nullptr || put->lease == 0 || kv::IsRoot(call->node.member().View()->shard_state()))
    return ProposeWrite(call, {}, Slot());
  call->node.member().sharding()->CheckLeases(
      {put->lease}, /*user=*/"", DeadlineOf(*call),
      [call, slot = call->node.member().View()->applied()](
          absl::StatusOr<std::vector<kv::LeaseGrantId>> grants) {
        if (!grants.ok())
          return RejectCall(*call,
                            api::OtherShardError(grants.status(), api::ChangeState::kNotCommitted));
        // Some puts wait in a queue until their lease has ended.
        const absl::Duration delay = absl::Milliseconds(call->operation->id % 3 == 0 ? 600 : 0);
        call->node.After(delay, [=] { ProposeWrite(call, *grants, slot); });
      });
}

void ServeAdmittedCall(const SharedNodeCall& call) {
  if (!call->operation->write) return ServeRead(*call);
  if (!MustAlign(*call)) return CheckLeaseAndPropose(call);
  cluster::Backend& member = call->node.member();
  member.sharding()->AlignWrite(member.View()->revision() + 1, DeadlineOf(*call),
                                [call](const absl::StatusOr<cluster::Alignment>& alignment) {
                                  if (alignment.ok()) return CheckLeaseAndPropose(call);
                                  RejectCall(*call, api::ToStatus(group::Failure::kTimeout));
                                });
}

}  // namespace

bool MayHaveMissedJoin(const Node& node, const HeaderList& headers) {
  const auto view = node.member().View();
  return view->shard_state() == nullptr && view->revision() == 1 &&
         !headers.Get(etcd::kMapVersionKey).empty();
}

void ServeCall(NodeCall call) {
  const auto shared = std::make_shared<const NodeCall>(std::move(call));
  const KeyOperation& operation = *shared->operation;
  if ((operation.write || operation.read.serializable) &&
      !MayHaveMissedJoin(shared->node, shared->headers))
    return ServeAdmittedCall(shared);
  shared->node.member().group().AwaitReadable(
      DeadlineOf(*shared), [shared](group::Failure failure) {
        if (failure != group::Failure::kNone) return RejectCall(*shared, api::ToStatus(failure));
        ServeAdmittedCall(shared);
      });
}

}  // namespace synod::sim
