#include "services/sharding/calls/lease_keys.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/api/call/shard_waits.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/shard_reads.h"

namespace synod::sharding {
namespace {

constexpr size_t kLeaseKeyPageBytes = 128 << 10;
constexpr absl::Duration kLeaseWalkRestartDelay = absl::Milliseconds(20);

size_t LeaseKeyBytes(absl::string_view key) {
  return sizeof(std::string) + key.size();
}

}  // namespace

LeaseKeyWalk::LeaseKeyWalk(const api::Call* call, MemoryBudget* budget, kv::LeaseGrantId grant,
                           api::ShardedCalls::LeaseKeys* result,
                           std::function<void(absl::Status)> done)
    : call_(*call),
      grant_(grant),
      result_(result),
      done_(std::move(done)),
      memory_(budget, call->client()) {}

void LeaseKeyWalk::Start() {
  const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
  const shardpb::ShardMap& map = api::ShardMapOf(*view);
  map_version_ = map.version();
  remaining_shards_ = {etcd::kRootShard};
  for (const shardpb::Range& range : map.ranges()) {
    if (std::ranges::count(remaining_shards_, range.owner()) == 0)
      remaining_shards_.push_back(range.owner());
  }
  *result_ = {};
  RequestPage("");
}

void LeaseKeyWalk::RequestPage(const std::string& first_key) {
  shardpb::Request request;
  shardpb::LeaseKeysRequest& page = *request.mutable_lease_keys();
  page.mutable_grant()->set_lease(grant_.lease);
  page.mutable_grant()->set_grant_id(grant_.grant_id);
  page.set_first_key(first_key);
  // As for a local read, the server's request timeout does not limit a walk that makes progress.
  const MonotonicTime deadline = std::min(call_.deadline().client_deadline(),
                                          call_.backend().Now() + call_.options().request_timeout);
  call_.backend().sharding()->Call(
      remaining_shards_.back(), std::move(request), deadline,
      api::OnLoopOf(
          call_, [this](const absl::StatusOr<shardpb::Response>& response) { OnPage(response); }));
}

void LeaseKeyWalk::OnPage(const absl::StatusOr<shardpb::Response>& response) {
  if (call_.cancelled()) return Finish(api::ToStatus(kv::Error::kCancelled));
  if (!response.ok()) return FailBecauseOfShard(response.status());
  const shardpb::LeaseKeysResponse& page = response->lease_keys();
  // Either side may be the one that is behind, so pause until the new map has reached both.
  if (page.map_version() != map_version_) {
    if (call_.backend().Now() + kLeaseWalkRestartDelay >= call_.deadline().value()) {
      return FailBecauseOfShard(absl::UnavailableError(
          absl::StrCat("synod: shard ", remaining_shards_.back(), " has version ",
                       page.map_version(), " of the shard map instead of version ", map_version_)));
    }
    call_.loop().AddTimer(kLeaseWalkRestartDelay, [this] { Start(); });
    return;
  }
  if (const absl::Status status = AddKeys(page); !status.ok()) return Finish(status);
  if (page.next_key().empty()) remaining_shards_.pop_back();
  if (remaining_shards_.empty()) return Finish(absl::OkStatus());
  RequestPage(page.next_key());
}

absl::Status LeaseKeyWalk::AddKeys(const shardpb::LeaseKeysResponse& page) {
  kv::RequiredAccess access{.level = kv::RequiredAccess::Level::kAuthenticated};
  for (const std::string& key : page.keys())
    access.keys.push_back({kv::PermissionType::kRead, kv::SpanOf({key, {}})});
  RETURN_IF_ERROR(
      call_.authorizer().Authorize(access, *call_.backend().View(), [] { return false; }));
  for (const std::string& key : page.keys()) result_->bytes += LeaseKeyBytes(key);
  if (const size_t max_bytes = call_.options().memory.one_read() / 2; result_->bytes > max_bytes) {
    call_.RecordLimit(Limit::kResponseSize);
    return api::ResponseTooLargeError(max_bytes);
  }
  if (!memory_.Resize(result_->bytes)) {
    call_.RecordLimit(Limit::kWorkQueue);
    return api::ToStatus(group::Failure::kOverloaded);
  }
  result_->keys.insert(result_->keys.end(), page.keys().begin(), page.keys().end());
  return absl::OkStatus();
}

void LeaseKeyWalk::FailBecauseOfShard(const absl::Status& cause) {
  Finish(api::ShardWaitError(call_, cause, api::ChangeState::kNone));
}

void LeaseKeyWalk::Finish(const absl::Status& status) {
  SYNOD_CHECK(done_ != nullptr) << "the walk has already finished";
  std::exchange(done_, nullptr)(status);
}

absl::StatusOr<shardpb::Response> ReadLeaseKeyPage(const shardpb::Request& request,
                                                   const kv::ReadView& view,
                                                   kv::ReadLimits limits) {
  if (view.shard_state() == nullptr) return api::StillStartingError();
  const shardpb::LeaseKeysRequest& query = request.lease_keys();
  shardpb::Response response;
  shardpb::LeaseKeysResponse& page = *response.mutable_lease_keys();
  page.set_map_version(view.shard_state()->map().version());
  size_t bytes = 0;
  const auto add = [&](absl::string_view key) {
    if (bytes >= kLeaseKeyPageBytes) {
      page.set_next_key(std::string(key));
      return false;
    }
    bytes += LeaseKeyBytes(key);
    page.add_keys(std::string(key));
    return true;
  };
  RETURN_IF_ERROR(api::ToStatus(kv::WalkGrantKeys(
      view, {query.grant().lease(), query.grant().grant_id()}, {query.first_key(), ""},
      kv::FrozenKeys::kInclude, limits.is_cancelled, add)));
  return response;
}

}  // namespace synod::sharding
