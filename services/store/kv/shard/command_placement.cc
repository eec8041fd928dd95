#include "services/store/kv/shard/command_placement.h"

#include <memory>
#include <optional>
#include <utility>
#include <variant>

#include "services/store/kv/dedup/request_id.h"

namespace synod::kv {

Error CheckPlacement(const shardpb::ShardState& state, const Command& command) {
  // A shard that has lost history compacts it on its own.
  if (command.header.is_internal() && std::holds_alternative<CompactRequest>(command.request))
    return Error::kNone;
  const Placement placement = Locate(state, command.request);
  if (!placement.is_local() && placement.kind != Placement::Kind::kCompacted)
    return Error::kWrongShard;
  if (!command.header.session) {
    // A shard rejects a request ID whose revision is above its own. The previous owner can
    // therefore have executed only the IDs up to the final revision.
    const std::optional<RequestId> id = ParseRequestId(command.header.request_id);
    if (id && id->revision <= placement.final_revision) return Error::kRequestIdTooOld;
  }
  return placement.is_local() ? Error::kNone : Error::kCompacted;
}

void AddPlacement(const shardpb::ShardState& state, const Request& request, Result& result) {
  const bool is_future = result.error == Error::kFutureRevision && !result.is_duplicate;
  if (result.error != Error::kWrongShard && !is_future) return;
  Placement placement = Locate(state, request);
  if (is_future && (placement.is_local() || placement.kind == Placement::Kind::kCompacted)) return;
  // A session replays a stored kWrongShard even if the keys have become local since.
  if (placement.is_local()) placement.shard = state.name();
  result.error = Error::kWrongShard;
  result.placement = std::make_shared<const Placement>(std::move(placement));
}

}  // namespace synod::kv
