#include "balancer/control/registry_watcher.h"

#include <grpcpp/grpcpp.h>

#include <algorithm>
#include <atomic>
#include <map>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "balancer/control/core/backend_selection.h"
#include "balancer/control/from_proto.h"
#include "balancer/control/prefix_watch.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "common/etcd/shard_map.h"
#include "common/thread/thread_worker.h"
#include "etcd/auth.grpc.pb.h"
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
constexpr absl::Duration kLoginRetryDelay = absl::Seconds(2);  // A login is expensive for the node.
constexpr absl::Duration kStoreCallTimeout = absl::Seconds(3);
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

  // Cancels the current call, so that stopping the worker does not wait for a timeout.
  ~GrpcRegistryWatcher() override {
    {
      const absl::MutexLock lock(&mutex_);
      stopping_ = true;
      if (const auto context = current_context_.lock()) context->TryCancel();
    }
    worker_.Stop();
    links_.clear();  // The streams wake the worker.
  }

  std::unique_ptr<LifetimeGuard> Follow(std::string prefix, bool uses_tls,
                                        Callback on_result) override {
    auto lifetime = std::make_unique<LifetimeGuard>();
    const absl::MutexLock lock(&mutex_);
    new_prefixes_.emplace(++last_tag_, Prefix{std::move(prefix), lifetime->token(),
                                              std::move(on_result), RegistryState(uses_tls)});
    worker_.Wake();
    return lifetime;
  }

 private:
  // The connection to one shard.
  struct Link {
    std::shared_ptr<const View> view;
    size_t node_index = 0;
    std::string address;
    std::string cluster_uuid;
    std::shared_ptr<grpc::Channel> channel;  // Null while there is no usable node.
    std::string token;
    absl::Status login_status;
    MonotonicTime login_time = MonotonicTime::InfinitePast();
    std::unique_ptr<PrefixWatch> watch;
    std::string watch_token;  // A stream keeps the token with which it was opened.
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
      if (stopping_) return absl::InfiniteDuration();
      if (std::max(prefix.due_time, prefix.rest_end_time) <= now) Refresh(tag, prefix);
    }

    next_time = std::min(next_time, QueryLeases());
    for (const auto& [tag, prefix] : prefixes_)
      next_time = std::min(next_time, std::max(prefix.due_time, prefix.rest_end_time));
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

    links_[etcd::kRootShard].view = root;
    for (const std::shared_ptr<const View>& shard : root->shards) links_[shard->shard].view = shard;
    for (auto& [name, link] : links_) {
      const Backend* const node = link.view->Find(link.address);
      const bool is_usable = node != nullptr && node->state == BackendState::kReady &&
                             link.cluster_uuid == link.view->cluster_uuid;
      if (link.channel != nullptr && !is_usable) Disconnect(link, absl::ZeroDuration());
    }
  }

  // Returns the link to the shard that owns the prefix. The root gathers a prefix that spans
  // shards.
  Link& OwnerOf(const std::string& prefix) {
    Link& root = links_.at(etcd::kRootShard);
    if (root.view->shard_map == nullptr) return root;
    const auto owner =
        links_.find(std::string(etcd::ShardFor(etcd::FindRange(*root.view->shard_map, prefix))));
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
    if (!news.canceled.empty() && link.watch_token != link.token)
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
    if (stopping_) return;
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
    Accept(prefix, *list);
    // While a large pool registers, the store must not spend its time on lists.
    prefix.rest_end_time = prefix.list_time + std::clamp(2 * (clock_->Monotonic() - start_time),
                                                         kMinListInterval, kListRetryDelay);

    if (std::exchange(prefix.is_watched, true)) return;
    if (link.watch == nullptr) {
      link.watch_token = link.token;
      link.watch =
          std::make_unique<PrefixWatch>(link.channel, NewContext(link), [this] { worker_.Wake(); });
    }
    link.watch->Add(tag, prefix.key, list->header().revision());
  }

  void OnUnavailable(Link& link, const absl::Status& error, MonotonicTime start_time) {
    Disconnect(link, kListRetryDelay);
    bool has_reachable_node = true;
    for (auto& [tag, prefix] : prefixes_) {
      if (prefix.link != &link || stopping_) continue;
      // Without a quorum, one node's list is better than none. It may be outdated, so it never
      // replaces another list.
      if (!prefix.has_list && has_reachable_node) {
        const absl::StatusOr<pb::RangeResponse> list =
            List(link, prefix.key, /*serializable=*/true);
        has_reachable_node = !absl::IsUnavailable(list.status());
        if (list.ok()) Accept(prefix, *list);
      }
      prefix.state.OnOutage(start_time);
      prefix.list_time = clock_->Monotonic();
      prefix.due_time = prefix.list_time + kListRetryDelay;
      // The cause changes with each node that is tried, which is not worth waking every pool.
      if (!prefix.result || !absl::IsUnavailable(prefix.result->status())) Report(prefix, error);
    }
    link.channel = nullptr;
  }

  void Accept(Prefix& prefix, const pb::RangeResponse& list) {
    std::vector<RegistryState::Key> keys;
    for (const mvccpb::KeyValue& entry : list.kvs())
      keys.push_back({entry.key(), entry.value(), entry.mod_revision(), entry.lease()});
    const auto log_error = [this](const RegistryState::Key& key, const absl::Status& error) {
      log_->Warn("invalid registration; only its valid fields apply")
          .With("key", key.name)
          .With("error", error.message());
    };
    prefix.has_list = true;
    Report(prefix,
           prefix.state.Update(keys, list.header().raft_term(), clock_->Monotonic(), log_error));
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
        pb::LeaseTimeToLiveResponse response;
        absl::Status status = Connect(root, /*serializable=*/false);
        if (status.ok())
          status =
              CallAsUser<pb::Lease>(root, &pb::Lease::Stub::LeaseTimeToLive, request, response);
        if (absl::IsUnavailable(status)) {
          if (root.channel != nullptr) Disconnect(root, kListRetryDelay);
          return lease_retry_time_ = clock_->Monotonic() + kListRetryDelay;
        }
        std::optional<RegistryState::Ttl> ttl;
        if (status.ok() && response.ttl() >= 0)
          ttl = {absl::Seconds(response.ttl()), absl::Seconds(response.grantedttl())};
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
    link.channel = nullptr;
  }

  // Moves to the next ready node unless the link has one. A serializable read can also use a node
  // that has lost its quorum.
  absl::Status Connect(Link& link, bool serializable) {
    if (link.channel != nullptr) return absl::OkStatus();
    const std::vector<Backend>& nodes = link.view->backends;
    for (size_t i = 0; i < nodes.size(); ++i) {
      const Backend& node = nodes[++link.node_index % nodes.size()];
      if (node.state != BackendState::kReady && !(serializable && node.is_last_resort)) continue;
      link.address = node.address;
      link.cluster_uuid = link.view->cluster_uuid;
      link.channel = access_.Connect(link.address, kStoreCallTimeout);
      return absl::OkStatus();
    }
    return absl::UnavailableError(absl::StrCat("pool ", link.view->pool, " has no ready backend"));
  }

  absl::StatusOr<pb::RangeResponse> List(Link& link, const std::string& prefix, bool serializable) {
    RETURN_IF_ERROR(Connect(link, serializable));
    pb::RangeRequest request;
    request.set_serializable(serializable);
    request.set_key(prefix);
    request.set_range_end(etcd::PrefixEnd(prefix));
    request.set_limit(kMaxKeysPerPrefix);
    pb::RangeResponse response;
    RETURN_IF_ERROR(CallAsUser<pb::KV>(link, &pb::KV::Stub::Range, request, response));
    if (!response.more()) return response;
    return absl::ResourceExhaustedError(absl::StrCat("the prefix has more than ", kMaxKeysPerPrefix,
                                                     " keys; delete some, or use a longer one"));
  }

  // Like Call(), but logs in and repeats the call if the store denies it.
  template <class Service>
  absl::Status CallAsUser(Link& link, auto method, const auto& request, auto& response) {
    const absl::Status status = Call<Service>(link, method, request, response);
    // etcd reports a missing or outdated token as InvalidArgument.
    const bool lacks_token = absl::IsUnauthenticated(status) || absl::IsInvalidArgument(status);
    if (access_.user.empty() || !(lacks_token || absl::IsPermissionDenied(status))) return status;

    // A wrong password or a missing permission must not cause a login for every prefix.
    if (clock_->Monotonic() < link.login_time + kLoginRetryDelay) {
      RETURN_IF_ERROR(link.login_status);
      if (!lacks_token) return status;
    }
    RETURN_IF_ERROR(LogIn(link));
    return Call<Service>(link, method, request, response);
  }

  absl::Status LogIn(Link& link) {
    pb::AuthenticateRequest request;
    request.set_name(access_.user);
    request.set_password(access_.password);
    pb::AuthenticateResponse response;
    link.token.clear();
    link.login_status = Call<pb::Auth>(link, &pb::Auth::Stub::Authenticate, request, response);
    link.token = response.token();
    link.login_time = absl::IsUnavailable(link.login_status) ? MonotonicTime::InfinitePast()
                                                             : clock_->Monotonic();
    return link.login_status;
  }

  // Makes a unary call. A timeout is reported as Unavailable.
  template <class Service>
  absl::Status Call(const Link& link, auto method, const auto& request, auto& response) {
    const std::shared_ptr<grpc::ClientContext> context = NewContext(link);
    context->set_deadline(absl::ToChronoTime(absl::Now() + kStoreCallTimeout));
    const grpc::Status status =
        std::invoke(method, *Service::NewStub(link.channel), context.get(), request, &response);
    if (status.error_code() == grpc::StatusCode::DEADLINE_EXCEEDED ||
        status.error_code() == grpc::StatusCode::CANCELLED)
      return absl::UnavailableError(link.address + " did not respond");
    const bool is_transport_error = status.error_code() == grpc::StatusCode::UNAVAILABLE;
    return {static_cast<absl::StatusCode>(status.error_code()),
            absl::StrCat(link.address, ": ",
                         is_transport_error ? DescribeError(status) : status.error_message())};
  }

  // Returns a context that the destructor cancels.
  std::shared_ptr<grpc::ClientContext> NewContext(const Link& link) {
    auto context = std::make_shared<grpc::ClientContext>();
    if (!link.token.empty()) context->AddMetadata(etcd::kTokenKey, link.token);
    // This tells a move that the watcher can follow it.
    context->AddMetadata(etcd::kMapVersionKey, absl::StrCat(map_version_));
    if (!link.cluster_uuid.empty()) context->AddMetadata(etcd::kClusterKey, link.cluster_uuid);
    const absl::MutexLock lock(&mutex_);
    if (stopping_) context->TryCancel();
    current_context_ = context;
    return context;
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
  std::weak_ptr<grpc::ClientContext> current_context_ ABSL_GUARDED_BY(mutex_);
  std::atomic<bool> stopping_ = false;
  ThreadWorker worker_{"registry"};
};

}  // namespace

std::shared_ptr<RegistryWatcher> RegistryWatcher::Start(std::shared_ptr<const Control> store,
                                                        Logger* log, const Clock* clock) {
  return std::make_shared<GrpcRegistryWatcher>(std::move(store), log, clock);
}

}  // namespace synod::balancer
