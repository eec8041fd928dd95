#include "services/sharding/protocol/shard_caller.h"

#include <openssl/crypto.h>

#include <algorithm>
#include <set>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/sha256.h"
#include "services/sharding/protocol/map_rules.h"

namespace synod::sharding {
namespace {

constexpr absl::Duration kHedgeDelay = absl::Milliseconds(500);
constexpr size_t kMaxHedgedRequestBytes = 64 << 10;
constexpr absl::Duration kMaxAttemptPause = absl::Milliseconds(250);
// The deadline of a Store read allows for a long scan, so it is no bound on waiting for a shard.
constexpr int kMaxStoreReadPasses = 10;
constexpr absl::Duration kMinBriefWait = absl::Milliseconds(100);
// A shard with a longer round trip cannot be told from a dead one.
constexpr absl::Duration kMaxShardRoundTrip = absl::Seconds(2);
// Older attempts say nothing about a shard.
constexpr absl::Duration kSilenceLifetime = absl::Seconds(5);

// Returns whether to try another member after `status`. That includes rejected credentials, which a
// lagging member may not know yet.
bool MaySucceedOnAnotherMember(const absl::Status& status) {
  return absl::IsUnavailable(status) || absl::IsUnauthenticated(status) ||
         absl::IsDeadlineExceeded(status) || absl::IsResourceExhausted(status) ||
         absl::IsCancelled(status);
}

// Returns true for the errors of a server that is not a node, such as etcd or a web server. At the
// address of a known member, such a server says nothing about the shard.
bool IsFromForeignServer(const absl::Status& status) {
  return absl::IsUnimplemented(status) || absl::IsUnknown(status) || absl::IsNotFound(status) ||
         absl::IsPermissionDenied(status);
}

// Returns whether `request` may go to another member while an attempt is still in progress.
// Further copies of a large message would only make a slow link slower, and those of a long scan
// would occupy every member.
bool MayHedge(const shardpb::Request& request) {
  return !request.has_export_page() && !request.has_scan() && !request.has_lease_keys() &&
         !request.has_usage() && !request.has_change_page() &&
         request.ByteSizeLong() <= kMaxHedgedRequestBytes;
}

}  // namespace

std::string DeriveShardSecret(absl::string_view root_secret, absl::string_view uuid) {
  Sha256 hash;
  hash.Add(uuid);
  hash.Add(root_secret);
  return absl::BytesToHexString(hash.Finish());
}

shardpb::Request MakeIdentifyRequest() {
  shardpb::Request request;
  request.mutable_identify();
  return request;
}

shardpb::Request MakeJoinRequest(const shardpb::ShardState& root, const shardpb::ShardMap& map,
                                 const shardpb::Shard& shard) {
  shardpb::Request request;
  shardpb::Join& join = *request.mutable_join();
  join.set_name(shard.name());
  join.set_secret(DeriveShardSecret(root.secret(), shard.uuid()));
  join.set_clock_key(root.clock_key());
  join.set_token_key_proof(root.token_key_proof());
  // The caller of Join is anonymous, so the request must be small. The first Sync has the rest.
  join.mutable_map()->set_version(1);
  join.mutable_map()->set_cluster_id(map.cluster_id());
  *join.mutable_map()->add_shards() = map.shards(0);
  return request;
}

bool SecretsMatch(absl::string_view a, absl::string_view b) {
  return !a.empty() && a.size() == b.size() && CRYPTO_memcmp(a.data(), b.data(), a.size()) == 0;
}

absl::Status ShardUnavailableError(absl::string_view shard, absl::string_view reason) {
  return absl::UnavailableError(absl::StrCat("synod: shard ", shard, " is unavailable (",
                                             absl::StripPrefix(reason, "synod: "), ")"));
}

struct ShardCaller::PendingCall {
  std::string name;
  std::vector<std::string> urls;
  cluster::ShardTarget target;
  shardpb::Request request;
  MonotonicTime deadline;
  ShardCallback<shardpb::Response> done;
  absl::Duration hedge_delay;
  size_t attempt_count = 0;  // Includes the attempts that were skipped.
  size_t failure_count = 0;
  std::set<std::string> awaited_urls;  // The members with an attempt in flight.
  TaskQueue::TaskId timer;             // Starts the next attempt.
  absl::Status error;                  // The result if no attempt succeeds.
};

void ShardCaller::Call(const std::string& name, shardpb::Request request, MonotonicTime deadline,
                       ShardCallback<shardpb::Response> done) {
  const ShardView view = local_.View();
  if (view.is_root() ? name == etcd::kRootShard : name == view.state().name())
    return serve_locally_(request, deadline, local_.tasks.Bind(std::move(done)));
  const shardpb::Shard* shard = etcd::FindShard(view.map(), name);
  if (shard == nullptr) return done(UnknownShardError(name));
  CallCluster(*shard, std::move(request), deadline, std::move(done));
}

void ShardCaller::CallCluster(const shardpb::Shard& shard, shardpb::Request request,
                              MonotonicTime deadline, ShardCallback<shardpb::Response> done) {
  const auto call = std::make_shared<PendingCall>();
  call->urls = etcd::UrlsOf(shard);
  if (call->urls.empty())
    return done(ShardUnavailableError(shard.name(), "it advertises no client URL"));
  std::ranges::rotate(call->urls, std::ranges::find(call->urls, preferred_urls_[shard.name()]));
  call->name = shard.name();
  call->target.uuid = shard.uuid();
  // These two calls go to clusters that are not shards yet and could not verify credentials.
  if (!request.has_identify() && !request.has_join()) {
    const ShardView view = local_.View();
    const std::string& secret = view.state().secret();
    call->target.credentials = {view.state().name(),
                                view.is_root() ? DeriveShardSecret(secret, shard.uuid()) : secret};
  }
  call->hedge_delay = MayHedge(request) ? kHedgeDelay : absl::InfiniteDuration();
  call->request = std::move(request);
  call->deadline = deadline;
  call->done = std::move(done);
  call->error = ShardUnavailableError(shard.name());
  StartAttempt(call);
}

void ShardCaller::Identify(const std::string& shard, const std::string& url,
                           const std::string& uuid, MonotonicTime deadline,
                           ShardCallback<shardpb::Identity> done) {
  shardpb::Shard member;
  member.set_name(shard);
  member.set_uuid(uuid);
  member.add_client_urls(url);
  CallCluster(
      member, MakeIdentifyRequest(), deadline,
      OrFail(done, [done](const shardpb::Response& response) { done(response.identity()); }));
}

MonotonicTime ShardCaller::BriefDeadline(const std::string& name, absl::Duration max_wait) const {
  const MonotonicTime now = local_.Now();
  max_wait = WithRoundTrips(name, max_wait);
  const auto silence = silences_.find(name);
  if (silence == silences_.end() || now - silence->second.last_attempt_time > kSilenceLifetime)
    return now + max_wait;
  return std::max(now + kMinBriefWait, silence->second.first_attempt_time + max_wait);
}

bool ShardCaller::HasTimedOut(const std::string& name, absl::Duration max_wait) const {
  const MonotonicTime now = local_.Now();
  const auto silence = silences_.find(name);
  return silence != silences_.end() && now - silence->second.last_attempt_time <= kHedgeDelay &&
         now >= silence->second.first_attempt_time + WithRoundTrips(name, max_wait);
}

absl::Duration ShardCaller::WithRoundTrips(const std::string& name, absl::Duration wait) const {
  const auto round_trip = round_trips_.find(name);
  if (round_trip == round_trips_.end()) return wait;
  return wait + std::min(2 * round_trip->second, kMaxShardRoundTrip);
}

void ShardCaller::CallBriefly(const std::string& name, shardpb::Request request,
                              absl::Duration max_wait, ShardCallback<shardpb::Response> done) {
  const auto pending = std::make_shared<ShardCallback<shardpb::Response>>(std::move(done));
  const auto finish = [pending](absl::StatusOr<shardpb::Response> result) {
    if (*pending != nullptr) std::exchange(*pending, nullptr)(std::move(result));
  };
  const TaskQueue::TaskId timer = local_.tasks.RunAt(
      BriefDeadline(name, max_wait), [finish, name] { finish(ShardUnavailableError(name)); });
  Call(name, std::move(request), local_.Now() + max_wait + kMaxShardRoundTrip,
       [this, finish, timer](absl::StatusOr<shardpb::Response> result) {
         local_.tasks.Cancel(timer);
         finish(std::move(result));
       });
}

void ShardCaller::StartAttempt(const std::shared_ptr<PendingCall>& call) {
  const MonotonicTime now = local_.Now();
  if (now >= call->deadline) return Finish(*call, call->error);
  if (!call->target.credentials.caller.empty()) {
    Silence& silence = silences_.try_emplace(call->name, Silence{now, now}).first->second;
    if (now - silence.last_attempt_time > kSilenceLifetime) silence.first_attempt_time = now;
    silence.last_attempt_time = now;
  }
  const size_t attempt = call->attempt_count++;
  const std::string url = call->target.url = call->urls[attempt % call->urls.size()];
  // Skip a member that is still working on the call, because a second copy would gain nothing.
  if (!call->awaited_urls.insert(url).second) return ScheduleAttempt(call, kMaxAttemptPause);
  ScheduleAttempt(call, call->hedge_delay);
  ShardCallback<shardpb::Response> on_response = [this, weak_call = std::weak_ptr(call), url,
                                                  attempt,
                                                  now](absl::StatusOr<shardpb::Response> response) {
    const std::shared_ptr<PendingCall> pending = weak_call.lock();
    if (pending == nullptr) return;
    if (response.ok() && attempt > 0) Prefer(pending->name, url);
    const bool is_foreign = !pending->target.uuid.empty() && IsFromForeignServer(response.status());
    if (!is_foreign && !MaySucceedOnAnotherMember(response.status())) {
      if (!pending->target.credentials.caller.empty()) silences_.erase(pending->name);
      if (pending->request.has_sync() || pending->request.has_lease_access())
        round_trips_[pending->name] = local_.Now() - now;
      return Finish(*pending, std::move(response));
    }
    // A timeout must not replace an earlier error, which says more about the cause.
    if (!absl::IsDeadlineExceeded(response.status()))
      pending->error = ShardUnavailableError(pending->name, response.status().message());
    pending->awaited_urls.erase(url);
    ++pending->failure_count;
    const auto completed_passes =
        static_cast<int64_t>(pending->failure_count / pending->urls.size());
    if (cluster::IsStoreRead(pending->request) && completed_passes >= kMaxStoreReadPasses)
      return Finish(*pending, pending->error);
    // The first pass has no pauses, so that a dead member adds little latency.
    ScheduleAttempt(pending, std::min(completed_passes * kShardRetryDelay, kMaxAttemptPause));
  };
  client_.Call(call->target, call->request, call->deadline,
               local_.tasks.Bind(std::move(on_response)));
}

// Only the timer owns the call. Finish() cancels the timer, which destroys the call, so that the
// responses to the other attempts are ignored.
void ShardCaller::ScheduleAttempt(const std::shared_ptr<PendingCall>& call, absl::Duration delay) {
  local_.tasks.Cancel(call->timer);
  call->timer = local_.tasks.RunAt(std::min(local_.Now() + delay, call->deadline),
                                   [this, call] { StartAttempt(call); });
}

void ShardCaller::Finish(PendingCall& call, absl::StatusOr<shardpb::Response> result) {
  local_.tasks.Cancel(call.timer);
  call.done(std::move(result));
}

}  // namespace synod::sharding
