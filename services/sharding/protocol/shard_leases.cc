#include "services/sharding/protocol/shard_leases.h"

#include <algorithm>
#include <set>

#include "services/store/kv/shard_reads.h"

namespace synod::sharding {
namespace {

// Routine audits rarely find anything, so they are paced to cost little however many leases exist.
constexpr int kAuditPagesPerInterval = 4;

std::vector<std::string> OwnersIn(const shardpb::ShardMap& map) {
  std::set<std::string> owners{etcd::kRootShard};
  for (const shardpb::Range& range : map.ranges()) owners.insert(range.owner());
  return {owners.begin(), owners.end()};
}

// `view` may be stale, because a grant that it has not issued yet does not count as ended.
kv::ReadResult<std::vector<kv::LeaseGrantId>> FindEndedGrants(
    const shardpb::ListGrantsResponse& page, const kv::ReadView& view) {
  std::vector<kv::LeaseGrantId> ended;
  for (const shardpb::Grant& grant : page.grants()) {
    const auto [error, has_ended] = kv::HasGrantEnded(view, {grant.lease(), grant.grant_id()});
    if (error != kv::Error::kNone) return {error, {}};
    if (has_ended) ended.push_back({grant.lease(), grant.grant_id()});
  }
  return {kv::Error::kNone, std::move(ended)};
}

}  // namespace

ShardLeases::ShardLeases(LocalShard* local, ShardCaller* caller, ShardSyncer* syncer)
    : local_(*local),
      caller_(*caller),
      syncer_(*syncer),
      checks_(local, etcd::kRootShard, std::bind_front(&ShardLeases::SendCheck, this)) {}

void ShardLeases::Check(const std::vector<int64_t>& leases, MonotonicTime deadline,
                        ShardCallback<std::vector<kv::LeaseGrantId>> done) {
  auto on_result = [leases, done = std::move(done)](const absl::StatusOr<GrantIds>& grant_ids) {
    if (!grant_ids.ok()) return done(grant_ids.status());
    std::vector<kv::LeaseGrantId> grants;
    for (const int64_t lease : leases) grants.push_back({lease, grant_ids->at(lease)});
    done(std::move(grants));
  };
  checks_.Add(leases, deadline, std::move(on_result));
}

void ShardLeases::SendCheck(const std::vector<std::vector<int64_t>>& requests,
                            ShardCallback<GrantIds> done) {
  std::set<int64_t> leases;
  for (const std::vector<int64_t>& ids : requests) leases.insert(ids.begin(), ids.end());
  shardpb::Request request;
  request.mutable_check_leases()->mutable_leases()->Assign(leases.begin(), leases.end());
  auto on_response = [leases = std::move(leases), done](const shardpb::Response& response) {
    if (response.check_leases().grant_ids_size() != std::ssize(leases))
      return done(absl::InternalError("synod: the root sent a malformed list of leases"));
    GrantIds grant_ids;
    auto grant_id = response.check_leases().grant_ids().begin();
    for (const int64_t lease : leases) grant_ids[lease] = *grant_id++;
    done(std::move(grant_ids));
  };
  caller_.Call(etcd::kRootShard, std::move(request), local_.Now() + kBatchCallTimeout,
               OrFail(done, std::move(on_response)));
}

// Each key has exactly one owner in a map, so responses for the same map cover all keys.
void ShardLeases::End(kv::LeaseGrantId grant, MonotonicTime deadline, StatusCallback done) {
  const ShardView view = local_.View();
  if (view.store->shard_state() == nullptr) return done(absl::OkStatus());
  const std::vector<std::string> owners = OwnersIn(view.map());
  const auto send = [&](size_t i, ShardCallback<shardpb::EndLeasesResponse> ended) {
    const auto call = std::bind_front(&ShardLeases::SendEnd, this, owners[i]);
    const auto batcher = endings_.try_emplace(owners[i], &local_, owners[i], call).first;
    batcher->second.Add(grant, deadline, std::move(ended));
  };
  RunAll<shardpb::EndLeasesResponse>(
      owners.size(), send,
      [=, this, version = view.map().version()](
          const std::vector<absl::StatusOr<shardpb::EndLeasesResponse>>& results) {
        bool is_complete = true;
        for (const auto& result : results) {
          if (absl::IsUnavailable(result.status())) return done(result.status());
          is_complete &= result.ok() && result->is_complete() && result->map_version() == version;
        }
        if (is_complete) return done(absl::OkStatus());
        // Fail early, because a timeout during the next attempt would blame a shard instead of the
        // move.
        if (local_.Now() + 2 * kShardRetryDelay >= deadline)
          return done(absl::UnavailableError("synod: a range with keys of the lease is moving"));
        local_.tasks.RunAfter(kShardRetryDelay, [=, this] { End(grant, deadline, done); });
      });
}

void ShardLeases::SendEnd(const std::string& shard, const std::vector<kv::LeaseGrantId>& grants,
                          ShardCallback<shardpb::EndLeasesResponse> done) {
  if (grants.empty()) return done(shardpb::EndLeasesResponse());
  shardpb::Request request;
  for (const auto& [lease, grant_id] : std::set(grants.begin(), grants.end())) {
    shardpb::Grant& grant = *request.mutable_end_leases()->add_grants();
    grant.set_lease(lease);
    grant.set_grant_id(grant_id);
  }
  caller_.Call(
      shard, std::move(request), local_.Now() + kBatchCallTimeout,
      OrFail(done, [done](const shardpb::Response& response) { done(response.end_leases()); }));
}

void ShardLeases::Audit(const shardpb::ShardMap& map) {
  const bool is_moving = etcd::FindMovingRange(map) != nullptr;
  for (const shardpb::Shard& shard : map.shards()) {
    AuditState& audit = audits_[shard.name()];
    if (audit.next_time == MonotonicTime::InfiniteFuture()) continue;
    // A move carries along the keys of leases that ended during the freeze, so its end starts an
    // unpaced audit.
    const bool is_urgent = audit.map_version != map.version() && !is_moving;
    // After the last shard has been removed, one complete pass over the root suffices.
    if (!is_urgent && (local_.Now() < audit.next_time || !etcd::HasShards(map))) continue;
    audit = {MonotonicTime::InfiniteFuture(), map.version()};
    const StatusCallback done = [this, &audit](const absl::Status& status) {
      audit.next_time = local_.Now() + local_.options.audit_interval;
      if (!status.ok()) audit.map_version = 0;
    };
    // Send the map first, because the shard must know which ranges it owns.
    syncer_.Sync(shard.name(), /*revision=*/0, local_.Now() + kBatchCallTimeout,
                 OrFail(done, [=, this, name = shard.name()](const shardpb::Status&) {
                   AuditNextPage({name, is_urgent}, done);
                 }));
  }
}

void ShardLeases::AuditNextPage(AuditPass pass, StatusCallback done) {
  shardpb::Request request;
  *request.mutable_list_grants() = pass.request;
  auto on_response = [=, this](const shardpb::Response& response) mutable {
    const shardpb::ListGrantsResponse& page = response.list_grants();
    *pass.request.mutable_after() = page.next();
    const auto proceed = [=, this, is_last = !page.has_next()](const shardpb::EndLeasesResponse&) {
      if (is_last) return done(absl::OkStatus());
      const bool is_urgent =
          pass.is_urgent || audits_[pass.shard].map_version != local_.View().map().version();
      local_.tasks.RunAfter(
          is_urgent ? absl::ZeroDuration() : local_.options.audit_interval / kAuditPagesPerInterval,
          [=, this] { AuditNextPage(pass, done); });
    };
    local_.ReadFromDisk<std::vector<kv::LeaseGrantId>>(
        std::bind_front(FindEndedGrants, page),
        OrFail(done, [=, this](const std::vector<kv::LeaseGrantId>& ended) {
          SendEnd(pass.shard, ended, OrFail(done, proceed));
        }));
  };
  caller_.Call(pass.shard, std::move(request), local_.Now() + kBatchCallTimeout,
               OrFail(done, std::move(on_response)));
}

}  // namespace synod::sharding
