#include "balancer/control/registry_watcher.h"

#include <grpcpp/grpcpp.h>

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "balancer/control/core/backend_selection.h"
#include "balancer/control/prefix_watch.h"
#include "balancer/control/store_connection.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "common/etcd/shard_map.h"
#include "common/thread/thread_worker.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"

namespace synod::balancer {
namespace {

namespace pb = etcdserverpb;

// Without a change, a prefix is listed this often, unless that would make a shard serve more than
// one such list per kRelistSpacing.
constexpr absl::Duration kRelistInterval = absl::Seconds(2);
constexpr absl::Duration kRelistSpacing = absl::Milliseconds(200);
constexpr absl::Duration kMinListInterval = absl::Milliseconds(20);
constexpr absl::Duration kListRetryDelay = absl::Milliseconds(200);
// The owners of a pool survive this many lists that fail or are late, less one.
constexpr int kListsPerOwnershipTime = 4;
// A list that takes this long may have waited for the end of an outage.
constexpr absl::Duration kOutageListTime = absl::Seconds(1);
// The store's pool may start together with the watcher, so it is not an error at first if the pool
// has no ready backend.
constexpr absl::Duration kStoreStartTimeout = absl::Seconds(1);
// A backend may have a second key after a restart.
constexpr auto kMaxKeysPerPrefix = static_cast<int64_t>(2 * kMaxBackends);
constexpr int kMaxLeaseQueriesPerRun = 100;  // Changes of the keys must not wait for thousands.

class GrpcRegistryWatcher final : public RegistryWatcher {
 public:
  GrpcRegistryWatcher(std::shared_ptr<const Control> store, Logger* log, const Clock* clock)
      : store_(std::move(store)), log_(log), clock_(clock) {
    worker_.Start([this] { return RunOnce(); });
  }

  ~GrpcRegistryWatcher() override {
    canceler_.Cancel();
    worker_.Stop();
    links_.clear();  // The streams wake the worker.
  }

  std::unique_ptr<LifetimeGuard> Follow(std::string prefix, bool uses_tls, RegistryMode mode,
                                        Callback on_result) override {
    auto lifetime = std::make_unique<LifetimeGuard>();
    const absl::MutexLock lock(&mutex_);
    new_prefixes_.emplace(++last_tag_, Prefix{std::move(prefix), lifetime->token(),
                                              std::move(on_result), RegistryState(uses_tls, mode)});
    worker_.Wake();
    return lifetime;
  }

 private:
  // The connection to one shard.
  struct Link {
    StoreConnection connection;
    std::unique_ptr<PrefixWatch> watch = {};
    std::string watch_token = {};  // A stream keeps the token with which it was opened.
    bool was_list_slow = false;
    MonotonicTime next_relist_time = MonotonicTime::InfinitePast();
  };

  struct Prefix {
    std::string key;
    LifetimeGuard::Token lifetime;
    Callback on_result;
    RegistryState state;
    Link* link = nullptr;
    bool is_watched = false;
    bool has_list = false;
    std::optional<absl::StatusOr<Discovery>> result = {};  // As last reported.
    MonotonicTime list_time = MonotonicTime::InfinitePast();
    MonotonicTime rest_end_time = MonotonicTime::InfinitePast();
    // The time of the next list that a change or a failure requires.
    MonotonicTime due_time = MonotonicTime::InfinitePast();
  };

  absl::Duration RunOnce() {
    if (clock_->Monotonic() < start_deadline_ && store_->view()->ReadyVoterCount() == 0)
      return kMinListInterval;
    start_deadline_ = MonotonicTime::InfinitePast();

    SyncPrefixes();
    SyncLinks();
    for (auto& [pool, link] : links_) ReadNews(link);
    const MonotonicTime now = clock_->Monotonic();
    MonotonicTime next_time = ScheduleRelists(now);

    // A failure postpones all prefixes of its link, so they must have their links first.
    for (auto& [tag, prefix] : prefixes_) {
      if (prefix.link == nullptr) prefix.link = &OwnerOf(prefix.key);
    }
    for (auto& [tag, prefix] : prefixes_) {
      if (canceler_.is_canceled()) return absl::InfiniteDuration();
      if (std::max(prefix.due_time, prefix.rest_end_time) <= now) Refresh(tag, prefix);
    }

    next_time = std::min(next_time, QueryLeases());
    for (const auto& [tag, prefix] : prefixes_) {
      next_time = std::min(next_time, std::max(prefix.due_time, prefix.rest_end_time));
      // A stream to a node that has just fallen silent would hide a change of the owners.
      if (prefix.state.has_owners()) next_time = std::min(next_time, now + kRelistSpacing);
    }
    return next_time - clock_->Monotonic();
  }

  void SyncPrefixes() {
    {
      const absl::MutexLock lock(&mutex_);
      prefixes_.merge(new_prefixes_);
    }
    // Reloads are rare, so the stream is replaced instead of canceling single watchers.
    std::erase_if(prefixes_, [this](const auto& entry) {
      const Prefix& prefix = entry.second;
      if (prefix.lifetime.RunIfAlive([] {})) return false;
      if (prefix.is_watched) DropWatch(*prefix.link, absl::ZeroDuration());
      return true;
    });
  }

  // Gives each shard a link, and drops the connections that no longer lead to a ready node.
  void SyncLinks() {
    const std::shared_ptr<const View> root = store_->view();
    const BackendAccess access = store_->access();
    const int64_t map_version = root->shard_map != nullptr ? root->shard_map->version() : 0;
    if (access_ != access || map_version_ != map_version) {
      access_ = access;
      map_version_ = map_version;
      for (auto& [tag, prefix] : prefixes_) {
        prefix.link = nullptr;
        prefix.is_watched = false;
        prefix.due_time = MonotonicTime::InfinitePast();
      }
      links_.clear();
    }

    // The root keeps the leases. Its clients may have seen an outage that no list has.
    if (std::exchange(ballot_round_, root->leader_ballot_round) != root->leader_ballot_round) {
      for (auto& [tag, prefix] : prefixes_) {
        prefix.state.OnOutage(clock_->Monotonic());
        prefix.due_time = MonotonicTime::InfinitePast();
      }
    }

    SyncLink(etcd::kRootShard, root);
    for (const std::shared_ptr<const View>& shard : root->shards) SyncLink(shard->shard, shard);
  }

  void SyncLink(const std::string& shard, std::shared_ptr<const View> view) {
    // The version of the map tells a move that the watcher can follow it.
    const StoreConnection::Metadata metadata = {{etcd::kMapVersionKey, absl::StrCat(map_version_)}};
    Link& link = links_.try_emplace(shard, StoreConnection(access_, metadata, &canceler_, clock_))
                     .first->second;
    if (!link.connection.SetView(std::move(view))) DropWatch(link, absl::ZeroDuration());
  }

  // Returns the link to the shard that owns the prefix. The root gathers a prefix that spans
  // shards.
  Link& OwnerOf(const std::string& prefix) {
    Link& root = links_.at(etcd::kRootShard);
    if (root.connection.view().shard_map == nullptr) return root;
    const auto owner = links_.find(
        std::string(etcd::ShardFor(etcd::FindRange(*root.connection.view().shard_map, prefix))));
    return owner == links_.end() ? root : owner->second;
  }

  void ReadNews(Link& link) {
    if (link.watch == nullptr) return;
    const PrefixWatch::News news = link.watch->TakeNews();
    const MonotonicTime now = clock_->Monotonic();
    for (const uint64_t tag : news.changed) prefixes_.at(tag).due_time = now;
    // A move cancels a watcher. One that cannot be created must not make this thread spin.
    for (const uint64_t tag : news.canceled) {
      Prefix& prefix = prefixes_.at(tag);
      prefix.is_watched = false;
      prefix.due_time = prefix.list_time + kListRetryDelay;
    }
    if (news.has_ended) return DropWatch(link, kListRetryDelay);
    if (!news.canceled.empty() && link.watch_token != link.connection.token())
      DropWatch(link, absl::ZeroDuration());
  }

  // Makes the next prefix in turn due on each link. Returns when to call it again.
  MonotonicTime ScheduleRelists(MonotonicTime now) {
    // A prefix that cannot be read has no watcher, so it comes first.
    const auto rank = [now](const Prefix& prefix) {
      const bool is_urgent =
          prefix.result && !prefix.result->ok() && prefix.list_time + kRelistInterval <= now;
      return std::pair(!is_urgent, prefix.list_time);
    };
    std::map<Link*, Prefix*> next_prefixes;
    for (auto& [tag, prefix] : prefixes_) {
      if (prefix.link == nullptr) continue;
      Prefix*& next = next_prefixes[prefix.link];
      if (next == nullptr || rank(prefix) < rank(*next)) next = &prefix;
    }

    MonotonicTime next_time = now + kRelistInterval;
    for (const auto& [link, prefix] : next_prefixes) {
      MonotonicTime time = std::max(link->next_relist_time, prefix->list_time + kRelistInterval);
      if (time <= now) {
        prefix->due_time = std::min(prefix->due_time, now);
        time = link->next_relist_time = now + kRelistSpacing;
      }
      next_time = std::min(next_time, time);
    }
    return next_time;
  }

  // Lists a prefix, reports the result, and watches for further changes.
  void Refresh(uint64_t tag, Prefix& prefix) {
    Link& link = *prefix.link;
    const MonotonicTime start_time = clock_->Monotonic();
    const absl::StatusOr<pb::RangeResponse> list = List(link, prefix.key, /*serializable=*/false);
    if (canceler_.is_canceled()) return;
    if (absl::IsUnavailable(list.status())) return OnUnavailable(link, list.status(), start_time);

    prefix.list_time = clock_->Monotonic();
    prefix.due_time = MonotonicTime::InfiniteFuture();
    if (!list.ok()) {
      // FailedPrecondition means that the prefix has just moved to another shard.
      if (absl::IsFailedPrecondition(list.status()))
        prefix.due_time = prefix.list_time + kListRetryDelay;
      return Report(prefix, list.status());
    }
    // If the store is slow for every list, more lists would only add to its load.
    const bool is_slow = prefix.list_time - start_time >= kOutageListTime;
    if (!std::exchange(link.was_list_slow, is_slow) && is_slow) {
      for (auto& [other_tag, other] : prefixes_) {
        other.state.OnOutage(start_time);
        if (&other != &prefix) other.due_time = MonotonicTime::InfinitePast();
      }
    }
    Accept(prefix, *list, start_time);
    if (prefix.state.has_owners())
      prefix.due_time = start_time + std::min(kRelistInterval, prefix.state.OwnershipTime() /
                                                                   kListsPerOwnershipTime);
    // While a large pool registers, the store must not spend its time on lists.
    prefix.rest_end_time = prefix.list_time + std::clamp(2 * (clock_->Monotonic() - start_time),
                                                         kMinListInterval, kListRetryDelay);

    if (std::exchange(prefix.is_watched, true)) return;
    if (link.watch == nullptr) {
      link.watch_token = link.connection.token();
      link.watch = std::make_unique<PrefixWatch>(
          link.connection.channel(), link.connection.NewContext(), [this] { worker_.Wake(); });
    }
    link.watch->Add(tag, prefix.key, list->header().revision());
  }

  void OnUnavailable(Link& link, const absl::Status& error, MonotonicTime start_time) {
    Disconnect(link, kListRetryDelay);
    bool has_reachable_node = true;
    for (auto& [tag, prefix] : prefixes_) {
      if (prefix.link != &link || canceler_.is_canceled()) continue;
      // Without a quorum, one node's list is better than none. It may be outdated, so it never
      // replaces another list.
      if (!prefix.has_list && has_reachable_node) {
        const absl::StatusOr<pb::RangeResponse> list =
            List(link, prefix.key, /*serializable=*/true);
        has_reachable_node = !absl::IsUnavailable(list.status());
        if (list.ok()) Accept(prefix, *list, MonotonicTime::InfinitePast());
      }
      prefix.state.OnOutage(start_time);
      prefix.list_time = clock_->Monotonic();
      prefix.due_time = prefix.list_time + kListRetryDelay;
      // The cause changes with each node that is tried, which is not worth waking every pool.
      if (!prefix.result || !absl::IsUnavailable(prefix.result->status())) Report(prefix, error);
    }
    link.connection.Disconnect();
  }

  // The list reflects all changes before `read_time`.
  void Accept(Prefix& prefix, const pb::RangeResponse& list, MonotonicTime read_time) {
    std::vector<RegistryState::Key> keys;
    for (const mvccpb::KeyValue& entry : list.kvs())
      keys.push_back({entry.key(), entry.value(), entry.mod_revision(), entry.lease(),
                      entry.create_revision()});
    const auto log_error = [this](const RegistryState::Key& key, const absl::Status& error) {
      log_->Warn("invalid registration; only its valid fields apply")
          .With("key", key.name)
          .With("error", error.message());
    };
    prefix.has_list = true;
    Discovery discovery =
        prefix.state.Update(keys, list.header().raft_term(), clock_->Monotonic(), log_error);
    if (discovery.ownership) discovery.ownership->expiry = read_time + prefix.state.OwnershipTime();
    Report(prefix, std::move(discovery));
  }

  void Report(Prefix& prefix, absl::StatusOr<Discovery> result) {
    if (prefix.result && *prefix.result == result) return;
    prefix.result.emplace(std::move(result));
    prefix.lifetime.RunIfAlive([&] { prefix.on_result(*prefix.result); });
  }

  // Asks for the remaining TTL of the leases that are new or in doubt. Returns when to call it
  // again.
  MonotonicTime QueryLeases() {
    if (clock_->Monotonic() < lease_retry_time_) return lease_retry_time_;
    Link& root = links_.at(etcd::kRootShard);
    MonotonicTime next_time = MonotonicTime::InfiniteFuture();
    int query_count = 0;
    for (auto& [tag, prefix] : prefixes_) {
      while (const auto query = prefix.state.NextLeaseQuery()) {
        const auto [due_time, lease] = *query;
        const MonotonicTime now = clock_->Monotonic();
        if (due_time > now) {
          next_time = std::min(next_time, due_time);
          break;
        }
        if (++query_count > kMaxLeaseQueriesPerRun) return now;

        pb::LeaseTimeToLiveRequest request;
        request.set_id(lease);
        const auto response =
            root.connection.Call<pb::Lease>(&pb::Lease::Stub::LeaseTimeToLive, request);
        if (absl::IsUnavailable(response.status())) {
          if (root.connection.channel() != nullptr) Disconnect(root, kListRetryDelay);
          return lease_retry_time_ = clock_->Monotonic() + kListRetryDelay;
        }
        std::optional<RegistryState::Ttl> ttl;
        if (response.ok() && response->ttl() >= 0)
          ttl = {absl::Seconds(response->ttl()), absl::Seconds(response->grantedttl())};
        if (prefix.state.OnLeaseQueried(lease, ttl, now)) prefix.due_time = now;
      }
    }
    return next_time;
  }

  // Ends the link's stream. Its prefixes are listed and watched again after `delay`.
  void DropWatch(Link& link, absl::Duration delay) {
    link.watch = nullptr;
    const MonotonicTime time = clock_->Monotonic() + delay;
    for (auto& [tag, prefix] : prefixes_) {
      if (prefix.link != &link || !std::exchange(prefix.is_watched, false)) continue;
      prefix.due_time = std::min(prefix.due_time, time);
    }
  }

  void Disconnect(Link& link, absl::Duration delay) {
    DropWatch(link, delay);
    link.connection.Disconnect();
  }

  absl::StatusOr<pb::RangeResponse> List(Link& link, const std::string& prefix, bool serializable) {
    pb::RangeRequest request;
    request.set_serializable(serializable);
    request.set_key(prefix);
    request.set_range_end(etcd::PrefixEnd(prefix));
    request.set_limit(kMaxKeysPerPrefix);
    ASSIGN_OR_RETURN(pb::RangeResponse response,
                     link.connection.Call<pb::KV>(&pb::KV::Stub::Range, request,
                                                  {.needs_quorum = !serializable}));
    if (!response.more()) return response;
    return absl::ResourceExhaustedError(absl::StrCat("the prefix has more than ", kMaxKeysPerPrefix,
                                                     " keys; delete some, or use a longer one"));
  }

  const std::shared_ptr<const Control> store_;
  Logger* const log_;
  const Clock* const clock_;

  // Accessed only by the watcher's thread.
  MonotonicTime start_deadline_ = clock_->Monotonic() + kStoreStartTimeout;
  MonotonicTime lease_retry_time_ = MonotonicTime::InfinitePast();
  BackendAccess access_;
  int64_t map_version_ = 0;
  uint64_t ballot_round_ = 0;
  std::map<std::string, Link> links_;    // Keyed by shard.
  std::map<uint64_t, Prefix> prefixes_;  // Keyed by the tag of the prefix's watcher.

  absl::Mutex mutex_;
  uint64_t last_tag_ ABSL_GUARDED_BY(mutex_) = 0;
  std::map<uint64_t, Prefix> new_prefixes_ ABSL_GUARDED_BY(mutex_);
  CallCanceler canceler_;
  ThreadWorker worker_{"registry"};
};

}  // namespace

std::shared_ptr<RegistryWatcher> RegistryWatcher::Start(std::shared_ptr<const Control> store,
                                                        Logger* log, const Clock* clock) {
  return std::make_shared<GrpcRegistryWatcher>(std::move(store), log, clock);
}

}  // namespace synod::balancer
