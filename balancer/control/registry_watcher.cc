#include "balancer/control/registry_watcher.h"

#include <grpcpp/grpcpp.h>

#include <atomic>
#include <nlohmann/json.hpp>
#include <set>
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

// Returns an empty string if `value` is not a valid registration.
std::string ParseRegistration(const std::string& value) {
  const auto json = nlohmann::json::parse(value, nullptr, /*allow_exceptions=*/false);
  const auto field = json.find(json.contains("Addr") ? "Addr" : "addr");
  if (field == json.end() || !field->is_string()) return "";
  const absl::StatusOr<HostPort> address = ParseHostPort(field->get<std::string>());
  return address.ok() && address->port != 0 ? address->ToString() : "";
}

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
  absl::Duration RunOnce() {
    if (remaining_start_time_ > absl::ZeroDuration() && store_->view()->ReadyVoterCount() == 0) {
      remaining_start_time_ -= kMinListInterval;
      return kMinListInterval;
    }
    remaining_start_time_ = absl::ZeroDuration();
    const absl::StatusOr<pb::RangeResponse> list = List();
    if (stopping_) return absl::InfiniteDuration();
    if (!list.ok()) {
      on_result_(list.status());
      channel_ = nullptr;
      // FailedPrecondition means that the prefix has just moved to another shard.
      const bool is_transient =
          absl::IsUnavailable(list.status()) || absl::IsFailedPrecondition(list.status());
      return is_transient ? kListRetryDelay : kLoginRetryDelay;
    }
    on_result_(Addresses(*list));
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

  // Moves to the next ready node unless the current one is usable.
  absl::Status Connect() {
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
      if (node.state != BackendState::kReady) continue;
      address_ = node.address;
      channel_ = access_.Connect(address_, kStoreCallTimeout);
      return absl::OkStatus();
    }
    return absl::UnavailableError(absl::StrCat("pool ", view->pool, " has no ready backend"));
  }

  absl::StatusOr<pb::RangeResponse> List() {
    RETURN_IF_ERROR(Connect());
    pb::RangeRequest request;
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

  std::vector<std::string> Addresses(const pb::RangeResponse& list) {
    std::vector<std::string> addresses;
    const std::set<std::string> reported_keys = std::exchange(invalid_keys_, {});
    for (const mvccpb::KeyValue& entry : list.kvs()) {
      if (std::string address = ParseRegistration(entry.value()); !address.empty()) {
        addresses.push_back(std::move(address));
        continue;
      }
      invalid_keys_.insert(entry.key());
      if (reported_keys.contains(entry.key())) continue;
      log_->Warn("ignoring invalid registration")
          .With("key", entry.key())
          .With("expected", R"({"Addr":"host:port"})");
    }
    return addresses;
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
  std::set<std::string> invalid_keys_;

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
