#include "services/sharding/protocol/conflicts.h"

#include <algorithm>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "services/sharding/protocol/map_rules.h"

namespace synod::sharding {
namespace {

void MergeConflict(const shardpb::Conflict& conflict, shardpb::CheckMoveResponse& result) {
  for (shardpb::Conflict& known : *result.mutable_conflicts()) {
    if (known.kind() == conflict.kind() && known.address() == conflict.address() &&
        known.user() == conflict.user() && known.method() == conflict.method())
      return known.set_count(known.count() + conflict.count());
  }
  *result.add_conflicts() = conflict;
}

absl::Status HiddenMemberError(const shardpb::Status::Member& member) {
  return absl::FailedPreconditionError(absl::StrCat(
      "cannot observe the clients of member ", absl::CHexEscape(member.name()),
      ", which is running but does not respond at its --advertise-client-urls; make it reachable "
      "from the root, stop it, or use --force"));
}

}  // namespace

void CollectConflicts(ShardCaller& caller, const shardpb::Shard& source,
                      const shardpb::Status& status, const shardpb::ObserveRequest& request,
                      MonotonicTime deadline, ShardCallback<shardpb::CheckMoveResponse> done) {
  const auto ask = [&](size_t index, ShardCallback<shardpb::Response> observed) {
    shardpb::Shard member = source;
    member.clear_endpoints();
    *member.mutable_client_urls() = status.members(static_cast<int>(index)).client_urls();
    shardpb::Request call;
    *call.mutable_observe() = request;
    caller.CallCluster(member, std::move(call), deadline, std::move(observed));
  };
  RunAll<shardpb::Response>(
      status.members_size(), ask,
      [name = source.name(), status,
       done](const std::vector<absl::StatusOr<shardpb::Response>>& responses) {
        shardpb::CheckMoveResponse result;
        result.set_source(name);
        absl::Status error = ShardUnavailableError(name);
        const shardpb::Status::Member* hidden_member = nullptr;
        for (int i = 0; i < status.members_size(); ++i) {
          if (responses[i].ok()) {
            for (const shardpb::Conflict& conflict : responses[i]->observe().conflicts())
              MergeConflict(conflict, result);
          } else {
            error = responses[i].status();
            result.add_unobserved_members(status.members(i).name());
            if (status.members(i).is_connected()) hidden_member = &status.members(i);
          }
        }
        if (hidden_member != nullptr) return done(HiddenMemberError(*hidden_member));
        if (result.unobserved_members_size() == status.members_size()) return done(error);
        done(std::move(result));
      });
}

std::string DescribeConflict(const shardpb::Conflict& conflict) {
  return absl::StrCat("the move would break client ", absl::CHexEscape(conflict.address()),
                      conflict.user().empty()
                          ? ""
                          : absl::StrCat(" (user ", absl::CHexEscape(conflict.user()), ")"),
                      ", whose ", conflict.method(), " of ", QuotePrefix(conflict.key()),
                      conflict.kind() == shardpb::Conflict::SPANS_BOUNDARY
                          ? " spans the boundary of the range"
                          : " does not pass through a balancer that knows the shard map",
                      "; list all such clients with --dry-run, or use --force");
}

}  // namespace synod::sharding
