#include "balancer/control/registry_watcher.h"

#include <grpcpp/grpcpp.h>

#include <atomic>
#include <map>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/notification.h"
#include "absl/time/clock.h"
#include "balancer/control/from_proto.h"
#include "common/base/status_macros.h"
#include "common/base/steady_wait.h"
#include "common/etcd/metadata.h"
#include "common/etcd/shard_map.h"
#include "common/thread/thread_worker.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"

namespace synod::balancer {
namespace {

namespace pb = etcdserverpb;

constexpr absl::Duration kRelistInterval = absl::Seconds(2);
constexpr absl::Duration kMinListInterval = absl::Milliseconds(20);
constexpr absl::Duration kListRetryDelay = absl::Milliseconds(200);
constexpr absl::Duration kLoginRetryDelay = absl::Seconds(2);  // A login is expensive for the node.
constexpr absl::Duration kStoreCallTimeout = absl::Seconds(3);
// The store's pool may start together with the watcher, so it is not an error at first if the pool
// has no ready backend.
constexpr absl::Duration kStoreStartTimeout = absl::Seconds(1);

// A watch that reads until its first event. The destructor cancels it.
class ChangeWatch final : public grpc::ClientBidiReactor<pb::WatchRequest, pb::WatchResponse> {
 public:
  ChangeWatch(pb::Watch::Stub& stub, std::shared_ptr<grpc::ClientContext> context,
              pb::WatchRequest request)
      : context_(std::move(context)), request_(std::move(request)) {
    stub.async()->Watch(context_.get(), this);
    StartWrite(&request_);
    StartRead(&response_);
    StartCall();
  }
  ~ChangeWatch() override {
    context_->TryCancel();
    ended_.WaitForNotification();
  }

  // Waits for an event or for `timeout`. Returns false if the stream has failed or was canceled.
  bool Await(absl::Duration timeout) const {
    return !last_read_done_.WaitWithTimeout(timeout) || last_read_ok_;
  }

 private:
  void OnReadDone(bool ok) override {
    if (ok && response_.events().empty() && !response_.canceled()) return StartRead(&response_);
    // A move cancels the watcher. One that cannot be created must not make the caller spin.
    last_read_ok_ = ok && !(response_.created() && response_.canceled());
    last_read_done_.Notify();
  }
  void OnDone(const grpc::Status&) override { ended_.Notify(); }

  const std::shared_ptr<grpc::ClientContext> context_;
  const pb::WatchRequest request_;
  pb::WatchResponse response_;
  bool last_read_ok_ = false;
  Event last_read_done_;
  absl::Notification ended_;
};

class GrpcRegistryWatcher final : public RegistryWatcher {
 public:
  GrpcRegistryWatcher(std::shared_ptr<const Control> store, std::string prefix, Logger* log,
                      Callback on_result)
      : store_(std::move(store)),
        prefix_(std::move(prefix)),
        log_(log),
        on_result_(std::move(on_result)) {
    worker_.Start([this] { return RunOnce(); });
  }

  // Cancels the current call, so that stopping the worker does not wait for a timeout.
  ~GrpcRegistryWatcher() override {
    const absl::MutexLock lock(&mutex_);
    stopping_ = true;
    if (const auto context = current_context_.lock()) context->TryCancel();
  }

 private:
  struct ParsedKey {
    std::optional<std::string> value;
    Registration registration;
  };

  absl::Duration RunOnce() {
    if (remaining_start_time_ > absl::ZeroDuration() && store_->view()->ReadyVoterCount() == 0) {
      remaining_start_time_ -= kMinListInterval;
      return kMinListInterval;
    }
    remaining_start_time_ = absl::ZeroDuration();
    const absl::StatusOr<pb::RangeResponse> list = List(/*serializable=*/false);
    if (stopping_) return absl::InfiniteDuration();
    if (!list.ok()) {
      // Without a quorum, one node's list is better than none. It may be outdated, so it never
      // replaces another list.
      if (!has_list_ && absl::IsUnavailable(list.status())) {
        channel_ = nullptr;
        const absl::StatusOr<pb::RangeResponse> local = List(/*serializable=*/true);
        has_list_ = local.ok();
        if (has_list_) on_result_(Parse(*local));
      }
      on_result_(list.status());
      channel_ = nullptr;
      // FailedPrecondition means that the prefix has just moved to another shard.
      const bool is_transient =
          absl::IsUnavailable(list.status()) || absl::IsFailedPrecondition(list.status());
      return is_transient ? kListRetryDelay : kLoginRetryDelay;
    }
    has_list_ = true;
    on_result_(Parse(*list));
    return AwaitChange(list->header().revision()) ? kMinListInterval : kListRetryDelay;
  }

  // Returns the view of the shard that owns the prefix. The root gathers a prefix that spans
  // shards.
  std::shared_ptr<const View> OwnerView() {
    std::shared_ptr<const View> root = store_->view();
    map_version_ = root->shard_map != nullptr ? root->shard_map->version() : 0;
    if (root->shard_map == nullptr) return root;
    const absl::string_view owner = etcd::ShardFor(etcd::FindRange(*root->shard_map, prefix_));
    for (const std::shared_ptr<Control>& shard : store_->shards()) {
      if (std::shared_ptr<const View> view = shard->view(); view->shard == owner) return view;
    }
    return root;
  }

  // Moves to the next ready node unless the current one is usable. A serializable read can also use
  // a node that has lost its quorum.
  absl::Status Connect(bool serializable) {
    const std::shared_ptr<const View> view = OwnerView();
    const BackendAccess access = store_->access();
    if (access_ != access) {
      access_ = access;
      channel_ = nullptr;
      token_.clear();
    }
    cluster_uuid_ = view->cluster_uuid;
    const Backend* const current = view->Find(address_);
    if (channel_ != nullptr && current != nullptr && current->state == BackendState::kReady)
      return absl::OkStatus();
    for (size_t i = 0; i < view->backends.size(); ++i) {
      const Backend& node = view->backends[++node_index_ % view->backends.size()];
      if (node.state != BackendState::kReady && !(serializable && node.is_last_resort)) continue;
      address_ = node.address;
      channel_ = access_.Connect(address_, kStoreCallTimeout);
      return absl::OkStatus();
    }
    return absl::UnavailableError(absl::StrCat("pool ", view->pool, " has no ready backend"));
  }

  absl::StatusOr<pb::RangeResponse> List(bool serializable) {
    RETURN_IF_ERROR(Connect(serializable));
    pb::RangeRequest request;
    request.set_serializable(serializable);
    request.set_key(prefix_);
    request.set_range_end(etcd::PrefixEnd(prefix_));
    pb::RangeResponse response;
    absl::Status status = Call<pb::KV>(&pb::KV::Stub::Range, request, &response);
    // etcd reports a missing or outdated token as InvalidArgument.
    const bool is_denied = absl::IsUnauthenticated(status) || absl::IsPermissionDenied(status) ||
                           absl::IsInvalidArgument(status);
    if (is_denied && !access_.user.empty()) {
      RETURN_IF_ERROR(LogIn());
      status = Call<pb::KV>(&pb::KV::Stub::Range, request, &response);
    }
    RETURN_IF_ERROR(status);
    return response;
  }

  absl::Status LogIn() {
    pb::AuthenticateRequest request;
    request.set_name(access_.user);
    request.set_password(access_.password);
    pb::AuthenticateResponse response;
    token_.clear();
    RETURN_IF_ERROR(Call<pb::Auth>(&pb::Auth::Stub::Authenticate, request, &response));
    token_ = response.token();
    return absl::OkStatus();
  }

  DiscoveredBackends Parse(const pb::RangeResponse& list) {
    DiscoveredBackends backends;
    std::map<std::string, int64_t> revisions;  // Keyed by address.
    std::map<std::string, ParsedKey> previous_keys = std::exchange(keys_, {});
    for (const mvccpb::KeyValue& entry : list.kvs()) {
      ParsedKey& key = keys_[entry.key()] = std::move(previous_keys[entry.key()]);
      if (key.value != entry.value()) Reparse(entry, key);
      if (key.registration.address.empty()) continue;
      // A restarted backend may have a second key, until the lease of the first one expires.
      int64_t& revision = revisions[key.registration.address];
      if (entry.mod_revision() < revision) continue;
      revision = entry.mod_revision();
      backends[key.registration.address] = key.registration.attributes;
    }
    return backends;
  }

  void Reparse(const mvccpb::KeyValue& entry, ParsedKey& key) {
    key.value = entry.value();
    const Registration next = ParseRegistration(entry.value());
    const bool has_moved = !next.address.empty() && next.address != key.registration.address;
    if (next.error.ok() || has_moved) key.registration = next;
    if (next.error.ok()) return;
    log_->Warn(has_moved ? "ignoring invalid metadata of a registration"
                         : "ignoring invalid registration")
        .With("key", entry.key())
        .With("error", next.error.message());
  }

  // Waits up to kRelistInterval for a change after `revision`. Returns false if the watch fails.
  bool AwaitChange(int64_t revision) {
    pb::WatchRequest request;
    request.mutable_create_request()->set_key(prefix_);
    request.mutable_create_request()->set_range_end(etcd::PrefixEnd(prefix_));
    request.mutable_create_request()->set_start_revision(revision + 1);
    const auto stub = pb::Watch::NewStub(channel_);
    // A deadline would end the stream too, but the node would count that as a failed call.
    return ChangeWatch(*stub, NewContext(), std::move(request)).Await(kRelistInterval);
  }

  // Makes a unary call. A timeout is reported as Unavailable.
  template <class Service>
  absl::Status Call(auto method, const auto& request, auto* response) {
    const std::shared_ptr<grpc::ClientContext> context = NewContext();
    context->set_deadline(absl::ToChronoTime(absl::Now() + kStoreCallTimeout));
    const grpc::Status status =
        std::invoke(method, *Service::NewStub(channel_), context.get(), request, response);
    if (status.error_code() == grpc::StatusCode::DEADLINE_EXCEEDED ||
        status.error_code() == grpc::StatusCode::CANCELLED)
      return absl::UnavailableError(address_ + " did not respond");
    const bool is_transport_error = status.error_code() == grpc::StatusCode::UNAVAILABLE;
    return {static_cast<absl::StatusCode>(status.error_code()),
            absl::StrCat(address_, ": ",
                         is_transport_error ? DescribeError(status) : status.error_message())};
  }

  // Returns a context that the destructor cancels.
  std::shared_ptr<grpc::ClientContext> NewContext() {
    auto context = std::make_shared<grpc::ClientContext>();
    if (!token_.empty()) context->AddMetadata(etcd::kTokenKey, token_);
    // This tells a move that the watcher can follow it.
    context->AddMetadata(etcd::kMapVersionKey, absl::StrCat(map_version_));
    if (!cluster_uuid_.empty()) context->AddMetadata(etcd::kClusterKey, cluster_uuid_);
    const absl::MutexLock lock(&mutex_);
    if (stopping_) context->TryCancel();
    current_context_ = context;
    return context;
  }

  const std::shared_ptr<const Control> store_;
  const std::string prefix_;
  Logger* const log_;
  const Callback on_result_;

  // Accessed only by the watcher's thread.
  absl::Duration remaining_start_time_ = kStoreStartTimeout;
  BackendAccess access_;
  size_t node_index_ = 0;
  std::string address_;
  std::string cluster_uuid_;
  int64_t map_version_ = 0;
  std::shared_ptr<grpc::Channel> channel_;
  std::string token_;
  bool has_list_ = false;
  std::map<std::string, ParsedKey> keys_;

  absl::Mutex mutex_;
  std::weak_ptr<grpc::ClientContext> current_context_ ABSL_GUARDED_BY(mutex_);
  std::atomic<bool> stopping_ = false;
  ThreadWorker worker_{"registry"};
};

}  // namespace

std::unique_ptr<RegistryWatcher> RegistryWatcher::Start(std::shared_ptr<const Control> store,
                                                        std::string prefix, Logger* log,
                                                        Callback on_result) {
  return std::make_unique<GrpcRegistryWatcher>(std::move(store), std::move(prefix), log,
                                               std::move(on_result));
}

}  // namespace synod::balancer
