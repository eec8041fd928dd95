#include "services/sharding/protocol/shard_verifier.h"

#include <algorithm>
#include <functional>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "services/sharding/protocol/map_rules.h"
#include "services/store/kv/shard/rollback.h"

namespace synod::sharding {
namespace {

constexpr absl::Duration kIdentifyTimeout = absl::Seconds(1);

// Returns the URLs of this member's own shard, or none if there is no other shard.
std::vector<std::string> RecordedUrlsOf(const ShardView& view) {
  const shardpb::Shard* const shard = etcd::FindShard(view.map(), view.state().name());
  if (shard == nullptr || !etcd::HasShards(view.map())) return {};
  return etcd::UrlsOf(*shard);
}

void WarnOfSkippedCheck(Logger& logger, absl::string_view shard) {
  logger.Warn("serving without a check for a rollback until another shard responds")
      .AsTransition()
      .With("shard", shard);
}

// Returns a proof of each secret that a cluster has before its first shard.
std::vector<std::string> ProofsOf(const ShardView& view, const ShardOptions& options) {
  std::vector<std::string> proofs;
  for (const std::string& secret : {view.store->auth().token_key(), options.member_secret}) {
    if (!secret.empty()) proofs.push_back(DeriveShardSecret(secret, "any shard"));
  }
  return proofs;
}

bool ContainsAnyProof(absl::string_view list, const std::vector<std::string>& proofs) {
  for (const absl::string_view given : absl::StrSplit(list, ',')) {
    if (std::ranges::any_of(proofs, std::bind_front(SecretsMatch, given))) return true;
  }
  return false;
}

// Returns the evidence that the root of `map` has been replaced, or an empty string. `identities`
// are the responses from `urls`. The address of a dead member can pass to any other node, so a
// replacement must hold most of the URLs, and cannot be one of the shards.
std::string FindReplacement(const shardpb::ShardMap& map, const std::vector<std::string>& urls,
                            const std::vector<absl::StatusOr<shardpb::Identity>>& identities) {
  std::map<std::string, std::vector<std::string>> urls_by_uuid;
  for (size_t i = 0; i < urls.size(); ++i) {
    if (identities[i].ok() && ClusterUuid::Parse(identities[i]->uuid()))
      urls_by_uuid[identities[i]->uuid()].push_back(urls[i]);
  }
  if (urls_by_uuid.contains(map.shards(0).uuid())) return "";
  for (const shardpb::Shard& shard : map.shards()) urls_by_uuid.erase(shard.uuid());
  for (const auto& [uuid, held_urls] : urls_by_uuid) {
    if (2 * held_urls.size() > urls.size())
      return absl::StrCat("cluster ", uuid, " responds at ", absl::StrJoin(held_urls, ", "));
  }
  return "";
}

}  // namespace

std::string ProveShardOfRoot(const LocalShard& local) {
  return absl::StrJoin(ProofsOf(local.View(), local.options), ",");
}

void ShardVerifier::VerifyStart(MonotonicTime deadline, ShardCallback<bool> done) {
  const auto finish = [done] { done(true); };
  const ShardView local_view = local_.View();
  const std::vector<std::string> checked_urls = RecordedUrlsOf(local_view);
  const auto compare = [=, this](const ShardView& view) {
    // The member may have replayed its log only in the meantime.
    if (RecordedUrlsOf(view) != checked_urls) return VerifyStart(deadline, done);
    if (view.has_stopped() || !etcd::HasShards(view.map())) return finish();
    if (!view.is_root()) return VerifyWithRoot(/*is_starting=*/true, finish);
    syncer_.SyncReachable([=, this](const std::vector<std::string>& skipped) {
      for (const std::string& shard : skipped) WarnOfSkippedCheck(local_.logger, shard);
      finish();
    });
  };
  // A copy disturbs its original's peers, so it does not wait for a quorum before it checks.
  const shardpb::ShardMap& map = local_view.map();
  const shardpb::Shard* const own_shard = etcd::FindShard(map, local_view.state().name());
  const auto read = [=, this](bool) { local_.Read(deadline, OrFail(done, compare)); };
  if (own_shard == nullptr || !etcd::HasShards(map)) return read(true);
  FindOriginal(*own_shard, OrFail(done, read));
}

// The URLs are those in the map, which a copy has inherited from its original. The copy of one
// member shares its log with the original's peers, so it must not replicate a stop.
void ShardVerifier::FindOriginal(const shardpb::Shard& own_shard, ShardCallback<bool> done) {
  // The first response with this member's ID decides, so that a dead peer causes no delay.
  const auto pending = std::make_shared<ShardCallback<bool>>(std::move(done));
  const auto ask = [&](size_t i, ShardCallback<bool> asked) {
    const std::string& url = own_shard.client_urls(static_cast<int>(i));
    const auto on_identity = [=, this](const absl::StatusOr<shardpb::Identity>& identity) {
      if (*pending != nullptr && identity.ok() && identity->member_id() == local_.self.value()) {
        const ShardCallback<bool> finish = std::exchange(*pending, nullptr);
        if (identity->process_id() == local_.process_id) {
          finish(true);
        } else {
          const absl::Status error = absl::FailedPreconditionError(
              absl::StrCat("this data directory is a copy of the member that is running at ", url,
                           "; to rehearse a recovery, use a backup or 'synodctl recover'"));
          local_.exit(error);
          finish(error);
        }
      }
      asked(identity.ok());
    };
    caller_.Identify(own_shard.name(), url, own_shard.uuid(), local_.Now() + kIdentifyTimeout,
                     on_identity);
  };
  RunAll<bool>(static_cast<size_t>(own_shard.client_urls_size()), ask,
               [=, this](const auto& responded) {
                 if (*pending == nullptr) return;
                 const bool has_response =
                     std::ranges::any_of(responded, [](const auto& ok) { return *ok; });
                 if (has_response || !local_.View().is_root()) return (*pending)(true);
                 AwaitSilentOriginal(own_shard, *pending);
               });
}

// None of the root's recorded URLs responds, including this member's own. If the original is only
// paused or cut off, this member would take the shards from it and expire its leases. No length of
// silence rules that out.
void ShardVerifier::AwaitSilentOriginal(const shardpb::Shard& root, ShardCallback<bool> done) {
  if (is_reached_by_shard_) return done(true);
  local_.disk_tasks.Post([this, root, done = local_.tasks.Bind(std::move(done))] {
    for (const std::string& url : root.client_urls()) {
      if (local_.options.has_stopped(url)) continue;
      local_.logger
          .Warn(
              "waiting for a response from the root's URL, because this member may be a copy; "
              "if the root has moved here, restart with this flag")
          .With("url", url)
          .With("flag", "--confirm-root-moved=" + absl::StrJoin(root.client_urls(), ","));
      return done(ShardUnavailableError(root.name()));
    }
    done(true);
  });
}

void ShardVerifier::VerifyWithRoot(bool is_starting, std::function<void()> done) {
  const ShardView view = local_.View();
  const shardpb::Shard* const own_shard = etcd::FindShard(view.map(), view.state().name());
  if (own_shard == nullptr) return done();  // The shard has not been added, or owns nothing.
  shardpb::Request request;
  shardpb::VerifyRequest& verify = *request.mutable_verify();
  verify.set_uuid(own_shard->uuid());
  verify.set_map_version(view.map().version());
  verify.set_token_key_proof(view.state().token_key_proof());
  verify.set_is_starting(is_starting);
  const auto on_response = [=, this,
                            map = view.map()](const absl::StatusOr<shardpb::Response>& response) {
    if (!response.ok() && is_starting) WarnOfSkippedCheck(local_.logger, etcd::kRootShard);
    if (!response.ok()) return FindNewRoot(map, done);
    if (response->verify().is_removed())
      return local_.CommitStop(shardpb::Stop::REMOVED, "the root does not list it", map.version(),
                               done);
    if (!is_starting) return done();
    // The root's sync may have stopped the shard through another member.
    local_.Read(local_.Now() + kShardProbeTimeout, [done](const auto&) { done(); });
  };
  caller_.Call(etcd::kRootShard, std::move(request), local_.Now() + kShardProbeTimeout,
               on_response);
}

void ShardVerifier::FindNewRoot(const shardpb::ShardMap& map, std::function<void()> done) {
  const shardpb::Shard& root = map.shards(0);
  const std::vector<std::string> urls = etcd::UrlsOf(root);
  const auto ask = [&](size_t i, ShardCallback<shardpb::Identity> asked) {
    caller_.Identify(root.name(), urls[i], /*uuid=*/"", local_.Now() + kIdentifyTimeout,
                     std::move(asked));
  };
  RunAll<shardpb::Identity>(urls.size(), ask, [=, this](const auto& identities) {
    std::string evidence = FindReplacement(map, urls, identities);
    if (evidence.empty()) return done();
    local_.CommitStop(shardpb::Stop::ROOT_REPLACED, std::move(evidence), /*map_version=*/0, done);
  });
}

void ShardVerifier::Serve(const cluster::ShardCredentials& credentials,
                          const shardpb::VerifyRequest& request, MonotonicTime deadline,
                          ShardCallback<shardpb::Response> done) {
  local_.Read(deadline, OrFail(done, [=, this](const ShardView& view) {
                ServeAfterRead(view, credentials, request, deadline, done);
              }));
}

void ShardVerifier::ServeAfterRead(const ShardView& view,
                                   const cluster::ShardCredentials& credentials,
                                   const shardpb::VerifyRequest& request, MonotonicTime deadline,
                                   ShardCallback<shardpb::Response> done) {
  // A root that has been rolled back to before its first shard has only older secrets.
  const std::string& secret = view.state().secret();
  const bool is_authentic =
      !secret.empty() ? SecretsMatch(credentials.secret, DeriveShardSecret(secret, request.uuid()))
                      : ContainsAnyProof(request.token_key_proof(), ProofsOf(view, local_.options));
  if (!view.is_root() || !is_authentic || !CheckShardName(credentials.caller).ok())
    return done(absl::UnauthenticatedError("synod: the call requires the credentials of a shard"));

  is_reached_by_shard_ = true;
  shardpb::Response response;
  response.mutable_verify();
  const auto respond = [done, response] { done(response); };
  if (view.has_stopped()) return respond();
  const shardpb::Shard* const shard = etcd::FindShard(view.map(), credentials.caller);
  const bool is_listed = shard != nullptr && shard->uuid() == request.uuid();
  // A shard that is known to have been removed must not be able to stop the root.
  const bool was_removed =
      !is_listed && kv::CheckpointOf(view.state(), request.uuid()).sequence() > 0;
  if (!was_removed && request.map_version() > view.map().version()) {
    return local_.CommitStop(
        shardpb::Stop::ROLLED_BACK,
        absl::StrCat("its shard map version is ", view.map().version(), ", but shard ",
                     credentials.caller, " has seen ", request.map_version()),
        /*map_version=*/0, respond);
  }
  response.mutable_verify()->set_is_removed(!is_listed);
  if (!is_listed || !request.is_starting()) return done(response);
  // A copy of the shard's directories from before this start is then two checkpoints behind, which
  // reveals it however soon it is put back.
  AdvanceCheckpoint(shard->name(), 2, deadline, respond);
}

void ShardVerifier::AdvanceCheckpoint(const std::string& name, int count, MonotonicTime deadline,
                                      std::function<void()> done) {
  if (count == 0) return done();
  const auto on_synced = [=, this](const absl::StatusOr<shardpb::Status>& status) {
    if (!status.ok()) return done();
    syncer_.RecordCheckpoints({name}, deadline, [=, this](const absl::StatusOr<bool>&) {
      AdvanceCheckpoint(name, count - 1, deadline, done);
    });
  };
  syncer_.Sync(name, /*revision=*/0, deadline, on_synced);
}

}  // namespace synod::sharding
