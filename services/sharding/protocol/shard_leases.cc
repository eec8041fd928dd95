#include "services/sharding/protocol/shard_leases.h"

#include <algorithm>
#include <set>

#include "services/store/kv/shard_reads.h"

namespace synod::sharding {
namespace {

// Routine audits rarely find anything, so they are paced to cost little however many leases exist.
constexpr int kAuditPagesPerInterval = 4;
// Puts and renewals wait for this check, and must survive the outage of an unrelated shard.
constexpr absl::Duration kMaxLeaseAccessWait = absl::Milliseconds(500);
// How long a revocation waits for a shard in which its user has no keys.
constexpr absl::Duration kMaxLeaseEndWait = absl::Seconds(1);

// The part of a CheckLeasesRequest that goes to one shard.
struct AccessQuery {
  struct Use {
    int index;         // In the CheckLeasesRequest.
    bool is_by_owner;  // The user has granted the lease.
  };
  shardpb::Request request;
  std::vector<Use> uses;
};

kv::KeySetUnion WritableKeys(const ShardView& view, const kv::User& user) {
  return view.store->auth().PermittedKeys(user, kv::PermissionType::kWrite);
}

// Returns the shards that own a key that `name` may not write.
std::set<std::string> OwnersOfForbiddenKeys(const ShardView& view, const std::string& name) {
  const kv::User* const user = view.store->auth().FindUser(name);
  std::set<std::string> owners;
  for (const etcd::ShardSegment& segment : etcd::SplitAtRanges(view.map(), "", "")) {
    if (user == nullptr || !WritableKeys(view, *user).Covers({segment.lower, segment.upper}))
      owners.emplace(etcd::ShardFor(segment.range));
  }
  return owners;
}

// Returns false if `shard` is not the root, and owns no key that the user `name` may write.
bool MayHaveKeysOf(const ShardView& view, const std::string& name, const std::string& shard) {
  const kv::User* const user = name.empty() ? nullptr : view.store->auth().FindUser(name);
  if (user == nullptr || shard == etcd::kRootShard) return true;
  return std::ranges::any_of(view.map().ranges(), [&](const shardpb::Range& range) {
    const kv::Span span{range.prefix(), etcd::PrefixEnd(range.prefix())};
    return range.owner() == shard &&
           !WritableKeys(view, *user).Clip(span).Within(span, /*limit=*/1).empty();
  });
}

bool IsUnreachable(const absl::Status& status) {
  return absl::IsUnavailable(status) || absl::IsDataLoss(status);
}

// Without a response, the user who granted the lease is allowed. Otherwise, the outage of any
// shard would end all leases. That user may revoke the lease too, which only anticipates an expiry.
void MergeAccess(const std::string& shard, const AccessQuery& query,
                 const absl::StatusOr<shardpb::Response>& response,
                 shardpb::CheckLeasesResponse& merged) {
  const bool has_responded =
      response.ok() && response->lease_access().is_denied_size() == std::ssize(query.uses);
  for (int i = 0; i < std::ssize(query.uses); ++i) {
    const AccessQuery::Use& use = query.uses[static_cast<size_t>(i)];
    shardpb::CheckLeasesResponse::Result& result = *merged.mutable_results(use.index);
    if (has_responded && response->lease_access().is_denied(i)) result.set_is_denied(true);
    if (!has_responded && !use.is_by_owner) result.set_unchecked_shard(shard);
  }
}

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
    const auto has_ended = kv::HasGrantEnded(view, {grant.lease(), grant.grant_id()});
    if (!has_ended) return std::unexpected(has_ended.error());
    if (*has_ended) ended.push_back({grant.lease(), grant.grant_id()});
  }
  return ended;
}

}  // namespace

ShardLeases::ShardLeases(LocalShard* local, ShardCaller* caller, ShardSyncer* syncer)
    : local_(*local),
      caller_(*caller),
      syncer_(*syncer),
      checks_(local, etcd::kRootShard, std::bind_front(&ShardLeases::SendCheck, this)),
      user_checks_(local, etcd::kRootShard, std::bind_front(&ShardLeases::SendCheck, this)) {}

void ShardLeases::Check(const std::vector<int64_t>& leases, const std::string& user,
                        MonotonicTime deadline, ShardCallback<std::vector<kv::LeaseGrantId>> done) {
  std::vector<Use> uses;
  for (const int64_t lease : leases) uses.emplace_back(lease, user);
  auto on_result = [uses, done = std::move(done)](const absl::StatusOr<CheckResults>& results) {
    if (!results.ok()) return done(results.status());
    std::vector<kv::LeaseGrantId> grants;
    for (const Use& use : uses) {
      const shardpb::CheckLeasesResponse::Result& result = results->at(use);
      if (result.is_denied()) return done(absl::PermissionDeniedError("synod: permission denied"));
      if (!result.unchecked_shard().empty()) {
        return done(ShardUnavailableError(result.unchecked_shard(),
                                          "it may have keys of this lease of another user"));
      }
      grants.push_back({use.first, result.grant_id()});
    }
    done(std::move(grants));
  };
  (user.empty() ? checks_ : user_checks_)
      .Add(std::move(uses), deadline, std::move(on_result), user);
}

void ShardLeases::SendCheck(const std::vector<std::vector<Use>>& requests,
                            ShardCallback<CheckResults> done) {
  std::set<Use> uses;
  for (const std::vector<Use>& part : requests) uses.insert(part.begin(), part.end());
  const ShardView view = local_.View();
  shardpb::Request request;
  shardpb::CheckLeasesRequest& check = *request.mutable_check_leases();
  check.set_shard(view.state().name());
  check.set_map_version(view.map().version());
  for (const auto& [lease, user] : uses) {
    shardpb::LeaseUse& use = *check.add_uses();
    use.set_lease(lease);
    use.set_user(user);
  }
  auto on_response = [uses = std::move(uses), done](const shardpb::Response& response) {
    if (response.check_leases().results_size() != std::ssize(uses))
      return done(absl::InternalError("synod: the root sent a malformed list of leases"));
    CheckResults results;
    auto result = response.check_leases().results().begin();
    for (const Use& use : uses) results[use] = *result++;
    done(std::move(results));
  };
  caller_.Call(etcd::kRootShard, std::move(request), local_.Now() + kBatchCallTimeout,
               OrFail(done, std::move(on_response)));
}

void ShardLeases::ServeCheck(const shardpb::CheckLeasesRequest& request,
                             ShardCallback<shardpb::Response> done) {
  const ShardView view = local_.View();
  shardpb::Response response;
  std::map<std::string, AccessQuery> queries;  // By shard.
  for (const shardpb::LeaseUse& use : request.uses()) {
    const auto lease = kv::FindLeaseRecord(*view.store, use.lease());
    if (!lease) return done(LocalShard::ToStatus(lease.error()));
    const int index = response.check_leases().results_size();
    response.mutable_check_leases()->add_results()->set_grant_id(lease->grant_id);
    if (lease->grant_id == 0 || use.user().empty() || !view.store->auth().enabled()) continue;
    for (const std::string& shard : OwnersOfForbiddenKeys(view, use.user())) {
      if (shard == request.shard() && request.map_version() == view.map().version()) continue;
      AccessQuery& query = queries[shard];
      shardpb::LeaseUse& asked = *query.request.mutable_lease_access()->add_uses() = use;
      asked.set_grant_id(lease->grant_id);
      query.uses.push_back({index, lease->owner == use.user()});
    }
  }
  const std::vector<std::pair<std::string, AccessQuery>> calls(queries.begin(), queries.end());
  const auto send = [&](size_t i, ShardCallback<shardpb::Response> checked) {
    shardpb::Request call = calls[i].second.request;
    call.mutable_lease_access()->set_map_version(view.map().version());
    call.mutable_lease_access()->set_auth_version(view.state().auth_version());
    caller_.CallBriefly(calls[i].first, std::move(call), kMaxLeaseAccessWait, std::move(checked));
  };
  RunAll<shardpb::Response>(calls.size(), send, [=](const auto& results) mutable {
    for (size_t i = 0; i < calls.size(); ++i) {
      // The caller repeats the check, which then uses the newer map.
      if (absl::IsAborted(results[i].status()))
        return done(absl::UnavailableError(results[i].status().message()));
      MergeAccess(calls[i].first, calls[i].second, results[i], *response.mutable_check_leases());
    }
    done(std::move(response));
  });
}

// Each key has exactly one owner in a map, so responses for the same map cover all keys.
void ShardLeases::End(kv::LeaseGrantId grant, const std::string& user, MonotonicTime deadline,
                      ShardCallback<kv::Revision> done) {
  const ShardView view = local_.View();
  if (view.store->shard_state() == nullptr) return done(view.store->revision());
  const std::vector<std::string> owners = OwnersIn(view.map());
  const auto send = [&](size_t i, ShardCallback<shardpb::EndLeasesResponse> ended) {
    const auto call = std::bind_front(&ShardLeases::SendEnd, this, owners[i]);
    const auto batcher = endings_.try_emplace(owners[i], &local_, owners[i], call).first;
    if (MayHaveKeysOf(view, user, owners[i]))
      return batcher->second.Add(grant, deadline, std::move(ended));
    // Keys that other users have attached in an unreachable shard are left to the audit.
    const auto skip_if_unreachable = [ended, version = view.map().version()](const auto& result) {
      if (!IsUnreachable(result.status())) return ended(result);
      shardpb::EndLeasesResponse skipped;
      skipped.set_is_complete(true);
      skipped.set_map_version(version);
      ended(skipped);
    };
    const MonotonicTime halfway = local_.Now() + (deadline - local_.Now()) / 2;
    batcher->second.Add(grant,
                        std::min(halfway, caller_.BriefDeadline(owners[i], kMaxLeaseEndWait)),
                        skip_if_unreachable);
  };
  RunAll<shardpb::EndLeasesResponse>(
      owners.size(), send,
      [=, this, version = view.map().version()](
          const std::vector<absl::StatusOr<shardpb::EndLeasesResponse>>& results) {
        bool is_complete = true;
        kv::Revision revision = 0;
        for (const auto& result : results) {
          if (IsUnreachable(result.status())) return done(result.status());
          is_complete &= result.ok() && result->is_complete() && result->map_version() == version;
          if (result.ok()) revision = std::max(revision, result->revision());
        }
        if (is_complete) return done(revision);
        // Fail early, because a timeout during the next attempt would blame a shard instead of the
        // move.
        if (local_.Now() + 2 * kShardRetryDelay >= deadline)
          return done(absl::UnavailableError("synod: a range with keys of the lease is moving"));
        local_.tasks.RunAfter(kShardRetryDelay, [=, this] { End(grant, user, deadline, done); });
      });
}

void ShardLeases::SendEnd(const std::string& shard, const std::vector<kv::LeaseGrantId>& grants,
                          ShardCallback<shardpb::EndLeasesResponse> done) {
  if (grants.empty()) return done(shardpb::EndLeasesResponse());
  const ShardView view = local_.View();
  // A rolled-back root must find that out before it deletes keys.
  if (const shardpb::Shard* const target = etcd::FindShard(view.map(), shard);
      target != nullptr && syncer_.StatusOf(*target).applied_slot() == 0) {
    return syncer_.Sync(
        shard, /*revision=*/0, local_.Now() + kBatchCallTimeout,
        OrFail(done, [=, this](const shardpb::Status&) { SendEnd(shard, grants, done); }));
  }
  shardpb::Request request;
  request.mutable_end_leases()->set_revision(view.store->revision());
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
