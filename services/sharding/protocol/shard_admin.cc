#include "services/sharding/protocol/shard_admin.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/net/url.h"
#include "services/sharding/protocol/conflicts.h"
#include "services/sharding/protocol/map_rules.h"
#include "services/sharding/protocol/shard_server.h"
#include "services/sharding/protocol/shard_verifier.h"

namespace synod::sharding {
namespace {

constexpr size_t kSecretBytes = 32;
constexpr int kMaxShardEndpoints = 16;
constexpr absl::Duration kStopCheckLifetime = absl::Seconds(10);
// Exceeds the number of writes that a shard can have made since the root last reached it.
constexpr kv::Revision kDiscardRevisionBump = 1'000'000'000;

// Calls to a shard carry its secret and the users, so they must be as secure as the root's clients.
absl::Status CheckShardUrls(const shardpb::Shard& shard, const shardpb::Shard& root) {
  const bool needs_tls = std::ranges::any_of(
      etcd::UrlsOf(root), [](const std::string& url) { return url.starts_with("https:"); });
  for (const std::string& text : etcd::UrlsOf(shard)) {
    const absl::StatusOr<Url> url = ParseUrl(text);
    if (!url.ok())
      return absl::InvalidArgumentError(absl::StrCat("synod: ", url.status().message()));
    if (needs_tls && url->scheme != "https")
      return absl::InvalidArgumentError(
          absl::StrCat("synod: the root uses TLS, so the shard's URL ", text, " must use https"));
  }
  return absl::OkStatus();
}

// Returns the UUID of the cluster at the endpoints of `shard`. A member may be down, but every
// endpoint that responds must belong to that cluster.
absl::StatusOr<std::string> FindCommonUuid(
    const shardpb::Shard& shard, const std::vector<absl::StatusOr<shardpb::Identity>>& identities) {
  std::string uuid;
  for (int i = 0; i < shard.endpoints_size(); ++i) {
    const absl::StatusOr<shardpb::Identity>& identity = identities[static_cast<size_t>(i)];
    if (absl::IsUnavailable(identity.status())) continue;
    if (!identity.ok() || !ClusterUuid::Parse(identity->uuid())) {
      return absl::FailedPreconditionError(
          absl::StrCat("synod: the endpoints must be the client URLs of nodes that support "
                       "sharding, not those of a balancer or etcd; check ",
                       shard.endpoints(i)));
    }
    if (identity->protocol_version() != kShardProtocolVersion) {
      return absl::FailedPreconditionError(
          "synod: the new shard must run the same major release as the root");
    }
    if (!uuid.empty() && uuid != identity->uuid()) {
      return absl::FailedPreconditionError(absl::StrCat(
          "synod: the endpoints belong to different clusters; check ", shard.endpoints(i)));
    }
    uuid = identity->uuid();
  }
  if (!uuid.empty()) return uuid;
  return identities.front().status();
}

std::string NewSecret(const ShardOptions& options) {
  std::string secret;
  while (secret.size() < kSecretBytes) AppendFixed(secret, options.random());
  return secret;
}

}  // namespace

shardpb::ShardMap ShardAdmin::CurrentMap() const {
  shardpb::ShardMap map = local_.View().map();
  if (etcd::HasShards(map)) return map;
  // Without shards, the coordinator does not keep the root's URLs current.
  const cluster::NodeStatus node = local_.backend.Status();
  map.set_cluster_id(node.cluster.value());
  map.clear_shards();
  shardpb::Shard& root = *map.add_shards();
  root.set_name(etcd::kRootShard);
  root.set_uuid(node.cluster_uuid.ToString());
  for (const std::string& url : ShardUrlsOf(node.members)) root.add_client_urls(url);
  return map;
}

MonotonicTime ShardAdmin::ProbeDeadline(MonotonicTime deadline) const {
  return local_.Now() + std::min(kShardProbeTimeout, (deadline - local_.Now()) / 2);
}

void ShardAdmin::UpdateMap(Edit edit, MonotonicTime deadline, MapCallback done) {
  const shardpb::ShardMap current = CurrentMap();
  shardpb::Command command;
  shardpb::ShardMap& next = *command.mutable_change_map()->mutable_map() = current;
  next.set_version(current.version() + 1);
  const std::string unedited = next.SerializeAsString();
  if (const absl::Status status = edit(next); !status.ok()) return done(status);
  // A repeated request succeeds without a new version.
  if (next.SerializeAsString() == unedited) return done(current);
  // The disk of a removed shard must not allow anyone to sign tokens.
  if (next.shards_size() < current.shards_size())
    command.mutable_change_map()->set_token_key(NewSecret(local_.options));
  auto on_committed = [=, this](bool is_accepted) {
    if (is_accepted) return done(next);
    if (local_.Now() >= deadline)
      return done(absl::UnavailableError("synod: the shard map keeps changing"));
    UpdateMap(edit, deadline, done);
  };
  local_.Commit(command, deadline, OrFail(done, std::move(on_committed)));
}

void ShardAdmin::AddShard(const shardpb::AddShardRequest& request, MonotonicTime deadline,
                          MapCallback done) {
  if (request.endpoints().empty() || request.endpoints_size() > kMaxShardEndpoints)
    return done(absl::InvalidArgumentError(
        absl::StrCat("synod: a shard needs 1 to ", kMaxShardEndpoints, " endpoints")));
  shardpb::Shard shard;
  shard.set_name(request.name());
  for (const std::string& text : request.endpoints()) {
    // The map holds the canonical form, which every release can read.
    const absl::StatusOr<Url> url = ParseUrl(text);
    shard.add_endpoints(url.ok() ? url->ToString() : text);
  }
  absl::Status status = CheckShardName(shard.name());
  status.Update(CheckShardUrls(shard, CurrentMap().shards(0)));
  if (!status.ok()) return done(status);
  Identify(std::move(shard), deadline, std::move(done));
}

void ShardAdmin::Identify(shardpb::Shard shard, MonotonicTime deadline, MapCallback done) {
  // A new cluster chooses its UUID shortly after it has formed.
  if (!local_.backend.Status().cluster_uuid) {
    if (local_.Now() + kShardProbeTimeout >= deadline)
      return done(absl::UnavailableError("synod: the cluster has not formed yet"));
    local_.tasks.RunAfter(kShardRetryDelay, [=, this] { Identify(shard, deadline, done); });
    return;
  }
  const auto ask = [&](size_t i, ShardCallback<shardpb::Identity> asked) {
    caller_.Identify(shard.name(), shard.endpoints(static_cast<int>(i)), /*uuid=*/"",
                     ProbeDeadline(deadline), std::move(asked));
  };
  auto on_identities = [=, this](const auto& identities) mutable {
    const absl::StatusOr<std::string> uuid = FindCommonUuid(shard, identities);
    if (!uuid.ok()) return done(uuid.status());
    shard.set_uuid(*uuid);
    shardpb::ShardMap map = CurrentMap();
    // A known shard only gets new endpoints. For any other, check the rules before it joins.
    if (etcd::FindShard(map, shard.name()) != nullptr) return Register(shard, deadline, done);
    if (const absl::Status status = AddShardToMap(shard, map); !status.ok()) return done(status);
    Join(shard, deadline, done);
  };
  RunAll<shardpb::Identity>(static_cast<size_t>(shard.endpoints_size()), ask, on_identities);
}

void ShardAdmin::Join(shardpb::Shard shard, MonotonicTime deadline, MapCallback done) {
  shardpb::ShardMap map = CurrentMap();
  // The first map makes this cluster a root. If another member commits one first, its secret is
  // used.
  if (map.version() == 0) {
    shardpb::Command command;
    map.set_version(1);
    *command.mutable_change_map()->mutable_map() = map;
    command.mutable_change_map()->set_secret(NewSecret(local_.options));
    command.mutable_change_map()->set_clock_key(NewSecret(local_.options));
    command.mutable_change_map()->set_token_key_proof(ProveShardOfRoot(local_));
    return local_.Commit(command, deadline,
                         OrFail(done, [=, this](bool) { Join(shard, deadline, done); }));
  }
  auto on_response = [=, this](const shardpb::Response& response) mutable {
    *shard.mutable_client_urls() = response.identity().client_urls();
    VerifyUrls(shard, deadline, done);
  };
  caller_.CallCluster(shard, MakeJoinRequest(local_.View().state(), map, shard), deadline,
                      OrFail(done, std::move(on_response)));
}

// The previous steps used the operator's endpoints, but balancers depend on the advertised URLs.
void ShardAdmin::VerifyUrls(const shardpb::Shard& shard, MonotonicTime deadline, MapCallback done) {
  shardpb::Shard advertised = shard;
  advertised.clear_endpoints();
  if (const absl::Status status = CheckShardUrls(advertised, CurrentMap().shards(0)); !status.ok())
    return done(status);
  auto on_response = [=, this](const absl::StatusOr<shardpb::Response>& response) {
    if (response.ok()) return Register(shard, deadline, done);
    done(absl::UnavailableError(
        absl::StrCat(response.status().message(), "; check its --advertise-client-urls")));
  };
  caller_.CallCluster(advertised, MakeIdentifyRequest(), deadline, std::move(on_response));
}

void ShardAdmin::Register(const shardpb::Shard& shard, MonotonicTime deadline, MapCallback done) {
  auto on_committed = [=, this](const shardpb::ShardMap& map) {
    syncer_.Sync(shard.name(), local_.View().store->revision(), deadline,
                 OrFail(done, [=](const shardpb::Status&) { done(map); }));
  };
  UpdateMap(std::bind_front(AddShardToMap, shard), deadline, OrFail(done, std::move(on_committed)));
}

void ShardAdmin::RemoveShard(const shardpb::RemoveShardRequest& request, MonotonicTime deadline,
                             MapCallback done) {
  const ShardView view = local_.View();
  const shardpb::Shard* shard = etcd::FindShard(view.map(), request.name());
  const Edit remove = [this, request](shardpb::ShardMap& map) {
    return RemoveShardFromMap(request, compact_revision(), map);
  };
  if (shard == nullptr || request.name() == etcd::kRootShard)
    return UpdateMap(remove, deadline, done);
  const auto on_removed = [=, this, removed = *shard](const shardpb::ShardMap& map) {
    // Clients log in again at once, so the remaining shards need the new key of the tokens.
    syncer_.SyncReachable([=](const auto&) { done(map); });
    // A discarded shard keeps its map, from which a recovery can read its keys. If it returns, it
    // stops (see ShardVerifier). Any other shard owns nothing, so the result can be ignored.
    if (request.discard_data()) return;
    shardpb::Request last_sync;
    *last_sync.mutable_sync()->mutable_map() = map;
    caller_.CallCluster(removed, std::move(last_sync), local_.Now() + kBulkCallTimeout,
                        [](const absl::StatusOr<shardpb::Response>&) {});
  };
  const auto commit = [=, this](bool) { UpdateMap(remove, deadline, OrFail(done, on_removed)); };
  if (!request.discard_data()) return commit(true);
  if (const absl::Status status = ConfirmStopped(*shard); !status.ok()) return done(status);
  InvalidateRanges(request.name(), deadline, OrFail(done, commit));
}

// Any running member could still serve its ranges, even if its shard has no quorum now.
absl::Status ShardAdmin::ConfirmStopped(const shardpb::Shard& shard) {
  StopCheck& check = stop_checks_[shard.uuid()];
  if (local_.Now() >= check.expiry) {
    check = {absl::AbortedError(absl::StrCat("synod: checking for ",
                                             absl::FormatDuration(local_.options.stop_check_time),
                                             " that shard ", shard.name(), " has stopped")),
             MonotonicTime::InfiniteFuture()};
    const auto on_response = [this, &check, name = shard.name()](
                                 const absl::StatusOr<shardpb::Response>& response) {
      check = {absl::OkStatus(), local_.Now() + kStopCheckLifetime};
      // Unavailable means that Identify succeeded at no member before the deadline.
      if (absl::IsUnavailable(response.status())) return;
      check.result = absl::FailedPreconditionError(absl::StrCat(
          "synod: shard ", name,
          " is still running; stop all of its members permanently before you discard its data"));
    };
    caller_.CallCluster(shard, MakeIdentifyRequest(), local_.Now() + local_.options.stop_check_time,
                        on_response);
  }
  if (!absl::IsAborted(check.result)) check.expiry = {};  // Each result is used once.
  return check.result;
}

void ShardAdmin::InvalidateRanges(const std::string& name, MonotonicTime deadline,
                                  ShardCallback<bool> done) {
  const ShardView view = local_.View();
  kv::Revision revision = 0;
  for (const shardpb::Range& range : view.map().ranges()) {
    if (range.owner() == name) revision = view.store->revision() + kDiscardRevisionBump;
    if (range.other() == name && range.phase() == shardpb::Range::MOVED)
      revision = std::max(revision, range.final_revision() + 1);
  }
  shardpb::Command command;
  command.mutable_sync()->set_revision(revision);
  command.mutable_sync()->set_compact_revision(revision);
  local_.Commit(command, deadline, std::move(done));
}

void ShardAdmin::StartMove(const shardpb::MoveRequest& request, MonotonicTime deadline,
                           MapCallback done) {
  const Edit start = [this, request](shardpb::ShardMap& map) {
    return RequestMove(request, compact_revision(), map);
  };
  UpdateMap(start, deadline, std::move(done));
}

void ShardAdmin::CheckMove(const shardpb::CheckMoveRequest& request, MonotonicTime deadline,
                           ShardCallback<shardpb::CheckMoveResponse> done) {
  const shardpb::MoveRequest& move = request.move();
  shardpb::ShardMap map = CurrentMap();
  // The edit only validates the request, and is not committed.
  if (const absl::Status status = RequestMove(move, compact_revision(), map); !status.ok())
    return done(status);
  const shardpb::Shard source =
      *etcd::FindShard(map, etcd::ShardFor(etcd::FindRange(map, move.prefix())));
  if (source.name() == move.destination()) {
    shardpb::CheckMoveResponse response;
    response.set_source(source.name());
    return done(response);
  }
  shardpb::ObserveRequest observe;
  observe.set_id(request.id());
  observe.set_prefix(move.prefix());
  observe.set_destination(move.destination());
  const shardpb::Shard destination = *etcd::FindShard(map, move.destination());
  auto on_synced = [=, this](kv::Revision) {
    if (const auto& alarms = syncer_.StatusOf(destination).alarms(); !alarms.empty()) {
      return done(absl::FailedPreconditionError(
          absl::StrCat("synod: shard ", destination.name(), " has a ", alarms[0], " alarm")));
    }
    CollectConflicts(caller_, source, syncer_.StatusOf(source), observe, ProbeDeadline(deadline),
                     done);
  };
  syncer_.SyncAll({source.name(), destination.name()}, /*revision=*/0, deadline,
                  OrFail(done, std::move(on_synced)));
}

void ShardAdmin::AbortMove(const shardpb::AbortMoveRequest& request, MonotonicTime deadline,
                           MapCallback done) {
  UpdateMap(std::bind_front(RequestAbort, request.prefix()), deadline, std::move(done));
}

void ShardAdmin::ListShards(const shardpb::ListShardsRequest&, MonotonicTime deadline,
                            ShardCallback<shardpb::ListShardsResponse> done) {
  const shardpb::ShardMap map = CurrentMap();
  const auto respond = [=, this](const std::vector<absl::StatusOr<shardpb::Status>>& results) {
    shardpb::ListShardsResponse response;
    *response.mutable_map() = map;
    shardpb::Report& report = *response.mutable_report() = syncer_.MakeReport(map);
    for (int i = 0; i < std::ssize(results); ++i) {
      shardpb::Report::ShardState& shard = *report.mutable_shards(i);
      if (!results[i].ok() && shard.error().empty()) shard.set_error("no response in time");
    }
    done(std::move(response));
  };
  // The syncer needs a stored map, so a cluster without one asks itself for its status directly.
  if (map.version() == 0) {
    shardpb::Request request;
    request.mutable_sync();
    return caller_.Call(etcd::kRootShard, request, deadline,
                        OrFail(done, [=, this](const shardpb::Response& response) {
                          syncer_.OnStatus(map.shards(0), response.status());
                          respond({});
                        }));
  }
  RunAll<shardpb::Status>(
      map.shards_size(),
      [&](size_t i, ShardCallback<shardpb::Status> synced) {
        syncer_.Sync(map.shards(static_cast<int>(i)).name(), /*revision=*/0,
                     ProbeDeadline(deadline), std::move(synced));
      },
      respond);
}

}  // namespace synod::sharding
