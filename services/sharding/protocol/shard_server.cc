#include "services/sharding/protocol/shard_server.h"

#include <algorithm>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/net/url.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/auth/access.h"
#include "services/store/kv/shard/rollback.h"
#include "services/store/kv/shard_reads.h"

namespace synod::sharding {
namespace {

constexpr absl::Duration kDbSizeLifetime = absl::Seconds(1);
constexpr size_t kMaxNamedKeyBytes = 512;

// Share of the quota that imports may fill. It leaves a margin, because a NOSPACE alarm would also
// stop the puts of the shard's own ranges.
constexpr uint64_t kMaxImportQuotaPercent = 90;

absl::Status CheckRoomFor(const shardpb::Import& page, const cluster::Backend& backend) {
  const uint64_t quota = backend.Status().db_size_quota_bytes;
  if (quota == 0 || page.keys().empty() ||
      backend.Size().in_use_bytes + page.ByteSizeLong() <= quota / 100 * kMaxImportQuotaPercent)
    return absl::OkStatus();
  return absl::OutOfRangeError("synod: the shard is too close to its quota");
}

// Most syncs change nothing, and must not grow the log of an idle shard. A stale view is safe,
// because all of these values only increase. Only the state machine can tell whether a shard that
// is behind its checkpoint has been rolled back.
bool WouldChange(const ShardView& view, const shardpb::Sync& sync) {
  const shardpb::ShardState& state = view.state();
  if (view.has_stopped()) {
    return state.stop().reason() == shardpb::Stop::ROOT_REPLACED ||
           (state.stop().reason() == shardpb::Stop::REMOVED &&
            sync.map().version() > view.map().version());
  }
  return sync.checkpoint().sequence() > state.checkpoint().sequence() ||
         !kv::FindShardRollback(state, view.store->revision(), sync.checkpoint()).empty() ||
         sync.map().version() > view.map().version() ||
         sync.auth_version() > view.state().auth_version() ||
         sync.revision() > view.store->revision() ||
         sync.compact_revision() > std::max<kv::Revision>(view.store->compact_revision(), 0);
}

absl::Status NotEmptyError() {
  return absl::FailedPreconditionError(
      "synod: only a new cluster can become a shard, and this one has had keys, leases, users or "
      "another role as a shard; start it with empty data directories");
}

kv::ReadResult<shardpb::Response> FindDeniedUses(const shardpb::LeaseAccessRequest& request,
                                                 const kv::ReadView& view) {
  shardpb::Response result;
  shardpb::LeaseAccessResponse& response = *result.mutable_lease_access();
  for (const shardpb::LeaseUse& use : request.uses()) {
    // The calling shard has verified the user's credentials.
    const kv::Principal principal{use.user(), view.auth().revision()};
    const kv::RequiredAccess access{
        .level = kv::RequiredAccess::Level::kAuthenticated,
        .leases = {{kv::PermissionType::kWrite, use.lease(), use.grant_id()}}};
    const kv::Error error = view.Authorize(principal, access, [] { return false; });
    if (kv::IsStorageError(error)) return std::unexpected(error);
    response.add_is_denied(error != kv::Error::kNone);
  }
  // The keys of a range that has left in the meantime would have been overlooked.
  if (view.shard_state()->map().version() != request.map_version())
    return std::unexpected(kv::Error::kWrongShard);
  return result;
}

// The commands that remain to be committed, and the response if there are none.
struct EndLeasesPlan {
  std::vector<shardpb::Command> commands;
  shardpb::Response response;
};

kv::ReadResult<EndLeasesPlan> PlanEndLeases(const shardpb::EndLeasesRequest& request,
                                            const kv::ReadView& view) {
  EndLeasesPlan plan;
  shardpb::EndLeasesResponse& response = *plan.response.mutable_end_leases();
  response.set_is_complete(true);
  response.set_map_version(view.shard_state()->map().version());
  response.set_revision(view.revision());
  for (const shardpb::Grant& grant : request.grants()) {
    kv::Error error = kv::Error::kNone;
    const auto has_keys = [&](kv::FrozenKeys frozen_keys) {
      bool found = false;
      error = kv::WalkGrantKeys(
          view, {grant.lease(), grant.grant_id()}, {}, frozen_keys, [] { return false; },
          [&](absl::string_view) {
            found = true;
            return false;
          });
      return found;
    };
    // Frozen keys must not change. They need no command, but make the root repeat the call.
    if (has_keys(kv::FrozenKeys::kInclude)) {
      response.set_is_complete(false);
      if (has_keys(kv::FrozenKeys::kSkip))
        *plan.commands.emplace_back().mutable_end_lease()->mutable_grant() = grant;
    }
    if (error != kv::Error::kNone) return std::unexpected(error);
  }
  return plan;
}

}  // namespace

std::vector<std::string> ShardUrlsOf(absl::Span<const cluster::Member> members) {
  const auto is_secure = [](const std::string& url) { return url.starts_with("https:"); };
  std::vector<std::string> urls;
  for (const cluster::Member& member : members) {
    const bool has_tls = std::ranges::any_of(member.client_urls, is_secure);
    for (const std::string& url : member.client_urls) {
      if (!HasUnixScheme(url) && is_secure(url) == has_tls) urls.push_back(url);
    }
  }
  return urls;
}

ShardServer::ShardServer(LocalShard* local, ShardCaller* caller)
    : local_(*local),
      caller_(*caller),
      raises_(local, "of this member", std::bind_front(&ShardServer::CommitRevision, this)),
      isolations_(local, "of this member", std::bind_front(&ShardServer::CommitIsolation, this)) {}

void ShardServer::RaiseRevision(kv::Revision revision, MonotonicTime deadline,
                                StatusCallback done) {
  if (local_.View().store->revision() >= revision) return done(absl::OkStatus());
  raises_.Add(revision, deadline,
              [done](const absl::StatusOr<bool>& result) { done(result.status()); });
}

void ShardServer::CommitRevision(const std::vector<kv::Revision>& revisions,
                                 ShardCallback<bool> done) {
  shardpb::Command command;
  command.mutable_sync()->set_revision(std::ranges::max(revisions));
  if (local_.View().store->revision() >= command.sync().revision()) return done(true);
  local_.Commit(command, local_.Now() + kBatchCallTimeout, std::move(done));
}

void ShardServer::RecordIsolation(kv::Revision revision, MonotonicTime deadline,
                                  StatusCallback done) {
  isolations_.Add(revision, deadline,
                  [done](const absl::StatusOr<bool>& result) { done(result.status()); });
}

void ShardServer::CommitIsolation(const std::vector<kv::Revision>& revisions,
                                  ShardCallback<bool> done) {
  shardpb::Command command;
  command.mutable_sync()->set_isolated_revision(std::ranges::min(revisions));
  local_.Commit(command, local_.Now() + kBatchCallTimeout, std::move(done));
}

void ShardServer::Serve(const shardpb::Request& request, MonotonicTime deadline, Done done) {
  if (request.has_identify()) return done(Identify(/*lists_urls=*/false));
  if (request.has_join()) return Join(request.join(), deadline, std::move(done));
  if (request.has_end_leases() && !local_.View().is_root())
    return FenceAndEndLeases(request.end_leases(), deadline, std::move(done));
  shardpb::Command command;
  if (request.has_import_page()) {
    if (const absl::Status status = CheckRoomFor(request.import_page(), local_.backend);
        !status.ok())
      return done(status);
    *command.mutable_import_page() = request.import_page();
  } else if (request.has_sync() && WouldChange(local_.View(), request.sync())) {
    *command.mutable_sync() = request.sync();
  } else {
    return local_.Read(deadline, OrFail(done, [=, this](const ShardView& view) {
                         ServeAfterRead(view, request, deadline, done);
                       }));
  }
  CommitAndReport(command, deadline, std::move(done));
}

void ShardServer::ServeAfterRead(const ShardView& view, const shardpb::Request& request,
                                 MonotonicTime deadline, Done done) {
  switch (request.kind_case()) {
    case shardpb::Request::kSync:
      return done(ReportStatus());
    case shardpb::Request::kLeaseAccess:
      return CheckLeaseAccess(view, request.lease_access(), std::move(done));
    case shardpb::Request::kPurge:
      return Purge(request.purge(), deadline, std::move(done));
    case shardpb::Request::kEndLeases:
      return EndLeases(request.end_leases(), deadline, std::move(done));
    case shardpb::Request::kExportPage:
      return Export(request.export_page(), std::move(done));
    case shardpb::Request::kListGrants:
      return local_.ReadFromDisk<shardpb::Response>(
          [this, request](const kv::ReadView& store) {
            return kv::ListGrants(store, request.list_grants(), local_.options.audit_grants)
                .transform([](shardpb::ListGrantsResponse&& page) {
                  shardpb::Response response;
                  *response.mutable_list_grants() = std::move(page);
                  return response;
                });
          },
          std::move(done));
    default:  // The member is starting, is stopping, or runs an older release.
      done(absl::UnavailableError("synod: the member does not serve this request"));
  }
}

void ShardServer::Export(const shardpb::ExportRequest& request, Done done) {
  const auto lost_key = std::make_shared<std::string>();
  const auto read = [request, lost_key](const kv::ReadView& store) {
    auto page = kv::ExportPage(store, request, request.max_bytes(), lost_key.get());
    if (page || page.error() != kv::Error::kUnreadable) lost_key->clear();
    return std::move(page).transform([](shardpb::ExportResponse&& exported) {
      shardpb::Response response;
      *response.mutable_export_page() = std::move(exported);
      return response;
    });
  };
  local_.ReadFromDisk<shardpb::Response>(read, [lost_key, done](auto response) {
    if (lost_key->empty()) return done(std::move(response));
    done(absl::FailedPreconditionError(
        absl::StrCat("no reachable member has a good copy of the value of key \"",
                     absl::CHexEscape(lost_key->substr(0, kMaxNamedKeyBytes)),
                     "\"; start stopped members, or overwrite or delete the key")));
  });
}

absl::StatusOr<shardpb::Response> ShardServer::Identify(bool lists_urls) const {
  const cluster::NodeStatus node = local_.backend.Status();
  if (!node.cluster_uuid) return absl::UnavailableError("synod: the cluster has not formed yet");
  shardpb::Response response;
  shardpb::Identity& identity = *response.mutable_identity();
  identity.set_uuid(node.cluster_uuid.ToString());
  identity.set_protocol_version(kShardProtocolVersion);
  identity.set_member_id(local_.self.value());
  identity.set_process_id(local_.process_id);
  if (!lists_urls) return response;
  for (const std::string& url : ShardUrlsOf(node.members)) identity.add_client_urls(url);
  return response;
}

void ShardServer::Join(const shardpb::Join& join, MonotonicTime deadline, Done done) {
  // Anyone can send this request, so a cluster that is in use must not do any work for it.
  const ShardView view = local_.View();
  const bool may_join = view.store->shard_state() == nullptr
                            ? view.store->revision() == 1 && !view.store->auth().enabled()
                            : !view.is_root() && SecretsMatch(join.secret(), view.state().secret());
  if (!may_join) return done(NotEmptyError());
  const shardpb::Shard* root = etcd::FindShard(join.map(), etcd::kRootShard);
  if (root == nullptr) return done(absl::InvalidArgumentError("synod: the shard map has no root"));

  // A shard that cannot reach the root could not serve puts with leases. Test the connection first,
  // because joining cannot be undone.
  const MonotonicTime probe_deadline = local_.Now() + (deadline - local_.Now()) / 2;
  auto on_response = [=, this](const absl::StatusOr<shardpb::Response>& response) {
    if (!response.ok()) {
      return done(absl::FailedPreconditionError(
          absl::StrCat(response.status().message(),
                       " to the new shard; check the root's --advertise-client-urls and the "
                       "shard's TLS flags")));
    }
    shardpb::Command command;
    *command.mutable_join() = join;
    local_.Commit(command, deadline, OrFail(done, [this, done](bool is_accepted) {
                    done(is_accepted ? Identify(/*lists_urls=*/true) : NotEmptyError());
                  }));
  };
  caller_.CallCluster(*root, MakeIdentifyRequest(), probe_deadline, std::move(on_response));
}

void ShardServer::CommitAndReport(const shardpb::Command& command, MonotonicTime deadline,
                                  Done done) {
  // The status of a rejected Import shows the coordinator where to continue.
  const auto report = [this, done, is_sync = command.has_sync()](bool is_accepted) {
    if (is_accepted || !is_sync) return done(ReportStatus());
    done(absl::FailedPreconditionError(
        "synod: a shard cannot install the root's map or users; upgrade the shard"));
  };
  local_.Commit(command, deadline, OrFail(done, report));
}

absl::StatusOr<shardpb::Response> ShardServer::ReportStatus() {
  const ShardView view = local_.View();
  shardpb::Response response;
  shardpb::Status& status = *response.mutable_status();
  status.set_applied_slot(view.store->applied().value());
  status.set_revision(view.store->revision());
  status.set_compact_revision(view.store->compact_revision());
  status.set_map_version(view.map().version());
  status.set_auth_version(view.state().auth_version());
  status.set_frozen_revision(view.state().frozen_revision());
  *status.mutable_copy() = view.state().copy();
  *status.mutable_checkpoint() = view.state().checkpoint();
  if (view.state().has_isolation()) *status.mutable_isolation() = view.state().isolation();
  if (view.has_stopped()) *status.mutable_stop() = view.state().stop();
  if (const shardpb::Range* range = etcd::FindMovingRange(view.map())) {
    const std::string end = etcd::PrefixEnd(range->prefix());
    const auto keys = view.store->Range({.key = range->prefix(),
                                         .range_end = end.empty() ? std::string(1, '\0') : end,
                                         .count_only = true});
    if (!keys) return LocalShard::ToStatus(keys.error());
    status.set_moving_keys(keys->count);
  }
  const kv::ActiveAlarms alarms = view.store->alarms().active();
  if (alarms.no_space) status.add_alarms("NOSPACE");
  if (alarms.corrupt) status.add_alarms("CORRUPT");

  const cluster::NodeStatus node = local_.backend.Status();
  for (const cluster::Member& member : node.members) {
    shardpb::Status::Member& entry = *status.add_members();
    entry.set_name(member.name);
    entry.set_is_connected(member.supported_versions.is_known());
    for (const std::string& url : ShardUrlsOf({&member, 1})) entry.add_client_urls(url);
    if (member.id == node.leader) status.set_leader(member.name);
  }
  if (local_.Now() >= db_size_expiry_) {
    db_size_bytes_ = local_.backend.Size().bytes;
    db_size_expiry_ = local_.Now() + kDbSizeLifetime;
  }
  status.set_db_size_bytes(db_size_bytes_);
  return response;
}

void ShardServer::Purge(const shardpb::PurgeRequest& request, MonotonicTime deadline, Done done) {
  local_.ReadFromDisk<std::optional<shardpb::Purge>>(
      [this, request](const kv::ReadView& view) {
        return kv::PlanPurge(view, request, local_.options.purge_keys);
      },
      OrFail(done, [=, this](const std::optional<shardpb::Purge>& purge) {
        shardpb::Response response;
        response.mutable_purge()->set_is_complete(!purge);
        if (!purge) return done(response);
        shardpb::Command command;
        *command.mutable_purge() = *purge;
        local_.Commit(command, deadline, OrFail(done, [=](bool) { done(response); }));
      }));
}

void ShardServer::CheckLeaseAccess(const ShardView& view,
                                   const shardpb::LeaseAccessRequest& request, Done done) {
  if (view.map().version() < request.map_version() ||
      view.state().auth_version() < request.auth_version())
    return done(absl::UnavailableError("synod: the shard lacks the root's map or users"));
  local_.ReadFromDisk<shardpb::Response>(std::bind_front(FindDeniedUses, request), std::move(done));
}

// Once the fence has been applied, the shard has all keys that the grants will ever have.
void ShardServer::FenceAndEndLeases(const shardpb::EndLeasesRequest& request,
                                    MonotonicTime deadline, Done done) {
  shardpb::Command command;
  shardpb::FenceGrants& fence = *command.mutable_fence_grants();
  fence.set_revision(request.revision());
  for (const shardpb::Grant& grant : request.grants()) fence.add_grant_ids(grant.grant_id());
  local_.Commit(command, deadline, OrFail(done, [=, this](bool is_accepted) {
                  if (is_accepted) return EndLeases(request, deadline, done);
                  done(absl::UnavailableError("synod: the shard has stopped"));
                }));
}

void ShardServer::EndLeases(const shardpb::EndLeasesRequest& request, MonotonicTime deadline,
                            Done done) {
  local_.ReadFromDisk<EndLeasesPlan>(
      std::bind_front(PlanEndLeases, request), OrFail(done, [=, this](const EndLeasesPlan& plan) {
        if (plan.commands.empty() || local_.Now() >= deadline) return done(plan.response);
        RunAll<bool>(
            plan.commands.size(),
            [&](size_t i, ShardCallback<bool> committed) {
              local_.Commit(plan.commands[i], deadline, std::move(committed));
            },
            [=, this](const std::vector<absl::StatusOr<bool>>& results) {
              for (const absl::StatusOr<bool>& result : results) {
                if (!result.ok()) return done(result.status());
                if (!*result) return done(absl::UnavailableError("synod: the shard has stopped"));
              }
              EndLeases(request, deadline, done);
            });
      }));
}

}  // namespace synod::sharding
