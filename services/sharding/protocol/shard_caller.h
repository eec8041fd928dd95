// Calls a shard through any of its members. All calls are idempotent, so the caller tries the next
// member as soon as one fails, and hedges a small call that takes long.
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_CALLER_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_CALLER_H_

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "services/sharding/protocol/local_shard.h"

namespace synod::sharding {

// Changes only if the shards of two releases cannot work together.
inline constexpr uint32_t kShardProtocolVersion = 1;

// Returns the secret that the root shares with the cluster `uuid`. A shard cannot derive the secret
// that belongs to another shard.
std::string DeriveShardSecret(absl::string_view root_secret, absl::string_view uuid);
// Returns a call that asks for a member's identity.
shardpb::Request MakeIdentifyRequest();
// Returns the call that makes `shard` a part of `root`. The root's URLs are taken from `map`.
shardpb::Request MakeJoinRequest(const shardpb::ShardState& root, const shardpb::ShardMap& map,
                                 const shardpb::Shard& shard);
// Compares in constant time. An empty secret matches nothing.
bool SecretsMatch(absl::string_view a, absl::string_view b);

// Returns an Unavailable error for clients that names the shard.
absl::Status ShardUnavailableError(absl::string_view shard,
                                   absl::string_view reason = "no response in time");

class ShardCaller {
 public:
  // `serve_locally` handles the calls to this member's own shard. The pointers must outlive the
  // caller.
  ShardCaller(LocalShard* local, cluster::ShardClient* client,
              cluster::Sharding::Handler serve_locally)
      : local_(*local), client_(*client), serve_locally_(std::move(serve_locally)) {}

  // Calls the shard `name` with this shard's credentials. Fails with NotFound if the map has no
  // such shard, with ShardUnavailableError() at `deadline`, or with an error that another attempt
  // would not fix. `done` may run before this method returns.
  void Call(const std::string& name, shardpb::Request request, MonotonicTime deadline,
            ShardCallback<shardpb::Response> done);
  // Likewise for a cluster that need not be in the map. Always uses the network.
  void CallCluster(const shardpb::Shard& shard, shardpb::Request request, MonotonicTime deadline,
                   ShardCallback<shardpb::Response> done);

  // Asks the member of `shard` at `url` for its identity until it responds. Unless `uuid` is empty,
  // a member of another cluster counts as unavailable.
  void Identify(const std::string& shard, const std::string& url, const std::string& uuid,
                MonotonicTime deadline, ShardCallback<shardpb::Identity> done);

  // Returns the deadline for a call that may skip the shard `name`. That is `max_wait` after the
  // shard has stopped responding, or later for a slow shard, but leaves time to notice that the
  // shard is back.
  MonotonicTime BriefDeadline(const std::string& name, absl::Duration max_wait) const;

  // Returns whether the shard has been silent beyond that deadline, and is still being called. A
  // caller that may skip the shard then need not wait at all.
  bool HasTimedOut(const std::string& name, absl::Duration max_wait) const;

  // Like Call(), but fails at BriefDeadline(). The attempts continue for a while, so that the
  // response of a slow shard ends its silence.
  void CallBriefly(const std::string& name, shardpb::Request request, absl::Duration max_wait,
                   ShardCallback<shardpb::Response> done);

  // Makes later calls to the shard start at `url`.
  void Prefer(const std::string& name, const std::string& url) { preferred_urls_[name] = url; }

 private:
  struct PendingCall;
  // The attempts since a shard's last response.
  struct Silence {
    MonotonicTime first_attempt_time;
    MonotonicTime last_attempt_time;
  };

  // Extends `wait` for a shard that is slow to reach.
  absl::Duration WithRoundTrips(const std::string& name, absl::Duration wait) const;
  void StartAttempt(const std::shared_ptr<PendingCall>& call);
  void ScheduleAttempt(const std::shared_ptr<PendingCall>& call, absl::Duration delay);
  void Finish(PendingCall& call, absl::StatusOr<shardpb::Response> result);

  LocalShard& local_;
  cluster::ShardClient& client_;
  const cluster::Sharding::Handler serve_locally_;
  // These maps are keyed by shard name.
  std::map<std::string, std::string> preferred_urls_;
  std::map<std::string, Silence> silences_;
  std::map<std::string, absl::Duration> round_trips_;  // The duration of the last small call.
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_CALLER_H_
