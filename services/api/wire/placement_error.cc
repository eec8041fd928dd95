#include "services/api/wire/placement_error.h"

#include <string>
#include <utility>

#include "absl/strings/cord.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"
#include "common/grpc/outcome.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

constexpr char kUseBalancerAdvice[] = "; connect through synod-balancer";

std::string RedirectPayloadUrl() {
  return absl::StrCat(rpc::kTrailerPayloadPrefix, etcd::kRedirectKey);
}

// Without a redirect, the payload is empty. It then only marks the status for IsPlacementError().
absl::Status RejectWithRedirect(absl::Status status,
                                const std::optional<etcd::ShardRedirect>& redirect) {
  status.SetPayload(RedirectPayloadUrl(),
                    absl::Cord(redirect ? etcd::FormatShardRedirect(*redirect) : ""));
  return rpc::WithOutcome(std::move(status), rpc::Reason::kRejected, rpc::Execution::kNotExecuted);
}

std::string DescribePlacedKeys(absl::string_view prefix) {
  constexpr size_t kMaxNamedBytes = 128;  // Clients limit the size of trailers.
  if (prefix.empty()) return "the unassigned keys";
  return absl::StrCat("the keys with prefix \"", absl::CHexEscape(prefix.substr(0, kMaxNamedBytes)),
                      prefix.size() > kMaxNamedBytes ? "...\"" : "\"");
}

}  // namespace

absl::Status PlacementError(const kv::Placement& placement, kv::Revision next_revision) {
  using enum kv::Placement::Kind;
  if (placement.kind == kLocal) return absl::OkStatus();
  if (placement.kind == kCompacted) return ToStatus(kv::Error::kCompacted);
  const std::string keys = DescribePlacedKeys(placement.prefix);
  if (placement.kind == kSpansShards) {
    return RejectWithRedirect(
        absl::FailedPreconditionError(absl::StrCat(
            "synod: the request spans shards: shard ", placement.shard, " serves ", keys,
            ", but not the request's other keys; only reads in key order can span shards, so "
            "split the request at that boundary")),
        std::nullopt);
  }
  etcd::ShardRedirect redirect{.map_version = placement.map_version, .revision = next_revision};
  if (placement.kind == kFrozen) {
    return RejectWithRedirect(
        absl::UnavailableError(absl::StrCat("synod: ", keys,
                                            " are moving to another shard; retry through "
                                            "synod-balancer, or run 'synodctl shard list'")),
        redirect);
  }
  redirect.shard = placement.shard;
  return RejectWithRedirect(
      absl::FailedPreconditionError(absl::StrCat(
          "synod: shard ", placement.shard, " serves this request for ", keys, kUseBalancerAdvice)),
      redirect);
}

absl::Status RootOnlyError(const shardpb::ShardState& state) {
  return RejectWithRedirect(
      absl::FailedPreconditionError(absl::StrCat(
          "synod: only shard root serves this request, and this member belongs to shard ",
          state.name(), kUseBalancerAdvice)),
      etcd::ShardRedirect{.map_version = state.map().version(), .shard = etcd::kRootShard});
}

bool IsPlacementError(const absl::Status& status) {
  return status.GetPayload(RedirectPayloadUrl()).has_value();
}

std::optional<etcd::ShardRedirect> RedirectOf(const absl::Status& status) {
  const auto payload = status.GetPayload(RedirectPayloadUrl());
  return payload ? etcd::ParseShardRedirect(std::string(*payload)) : std::nullopt;
}

absl::Status OtherShardError(const absl::Status& cause, ChangeState change) {
  if (change == ChangeState::kCommitted) {
    return rpc::WithOutcome(
        absl::UnavailableError(
            absl::StrCat(cause.message(),
                         "; the change is committed, and each shard applies it as soon as it can")),
        rpc::Reason::kOther, rpc::Execution::kUnknown);
  }
  if (absl::IsResourceExhausted(cause) || absl::IsOutOfRange(cause))
    return {cause.code(), cause.message()};
  return rpc::WithOutcome(
      absl::UnavailableError(absl::StrCat(cause.message(), change == ChangeState::kNotCommitted
                                                               ? "; this attempt is not committed"
                                                               : "")),
      rpc::Reason::kOther, rpc::Execution::kNotExecuted);
}

}  // namespace synod::api
