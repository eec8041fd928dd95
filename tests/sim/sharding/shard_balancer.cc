#include "tests/sim/sharding/shard_balancer.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/cluster/stages/cluster_stages.h"
#include "balancer/cluster/stages/method_rules.h"
#include "balancer/failover/call_result.h"
#include "balancer/policies/policy.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "etcd/kv.pb.h"
#include "services/api/wire/placement_error.h"

namespace synod::sim {
namespace {

constexpr absl::Duration kViewInterval = absl::Milliseconds(200);
constexpr absl::Duration kBalancerLatency = absl::Microseconds(500);
constexpr absl::Duration kMaxCallWait = absl::Seconds(15);

// Returns the method, and a request with the fields by which the balancer routes the operation.
std::pair<etcd::Method, std::string> EncodeForRouting(const KeyOperation& operation) {
  etcdserverpb::RangeRequest range;
  if (!operation.write) {
    range.set_key(operation.read.key);
    range.set_range_end(operation.read.range_end);
    range.set_revision(operation.read.revision);
    return {etcd::Method::kRange, GrpcFrame(range)};
  }
  if (const auto* put = std::get_if<kv::PutRequest>(&*operation.write)) {
    etcdserverpb::PutRequest request;
    request.set_key(put->key);
    return {etcd::Method::kPut, GrpcFrame(request)};
  }
  if (const auto* deletion = std::get_if<kv::DeleteRangeRequest>(&*operation.write)) {
    etcdserverpb::DeleteRangeRequest request;
    request.set_key(deletion->key);
    return {etcd::Method::kDeleteRange, GrpcFrame(request)};
  }
  if (const auto* txn = std::get_if<kv::TxnRequest>(&*operation.write)) {
    etcdserverpb::TxnRequest request;
    request.add_compare()->set_key(txn->compare.front().key);
    return {etcd::Method::kTxn, GrpcFrame(request)};
  }
  return {etcd::Method::kOpenSession, ""};
}

HeaderList ResponseHeadersFor(const absl::Status& status) {
  HeaderList headers;
  headers.Add("grpc-status", absl::StrCat(status.raw_code()));
  if (!status.ok()) headers.Add(rpc::kOutcomeKey, rpc::FormatOutcome(rpc::OutcomeOf(status)));
  if (const auto redirect = api::RedirectOf(status))
    headers.Add(etcd::kRedirectKey, etcd::FormatShardRedirect(*redirect));
  return headers;
}

}  // namespace

struct ShardBalancer::Pool {
  explicit Pool(Shard& pool_shard) : shard(pool_shard) {}

  Shard& shard;
  balancer::DesiredState desired;  // Has the address of each node, in order.
  balancer::ObservedBackends observed;
  balancer::ViewUpdater updater{/*generic=*/false};
  std::optional<balancer::CallContext> context;
  balancer::SessionPool sessions;
  std::vector<std::weak_ptr<Call>> calls_awaiting_session;
  MonotonicTime broken_until;
};

// Code that delivers an event to a call must hold a reference to it.
class ShardBalancer::Call final : private balancer::CallStateMachine::Listener,
                                  private balancer::SessionSource,
                                  public balancer::CallStateMachine,
                                  public std::enable_shared_from_this<Call> {
 public:
  Call(ShardBalancer& host, Pool& pool, const etcd::MethodInfo& method,
       std::shared_ptr<KeyOperation> operation, ReplyCallback done)
      : CallStateMachine(&*pool.context, balancer::TraitsOf(&method), host.world_.loop.now()),
        host_(host),
        id_(++host.last_call_id_),
        operation_(std::move(operation)),
        done_(std::move(done)) {
    balancer::SessionSource* const sessions = this;
    AddClusterStages(*this, &method,
                     method.method == etcd::Method::kOpenSession ? nullptr : sessions);
    set_listener(this);
  }

  uint64_t id() const { return id_; }
  Pool& pool() const { return host_.PoolOf(context().shard_name()); }

  void CloseStreamIfBroken() {
    if (is_open() && (!node_->running() || node_->boot_id() != node_boot_id_))
      OnStreamClosed({.connection_lost = true});
  }

  void FinishWithError(bool is_outcome_unknown) {
    const Outcome outcome = is_outcome_unknown ? Outcome::kAmbiguous : Outcome::kRejected;
    Finish(operation_->write ? Reply(WriteReply{outcome, {}}) : Reply(ReadReply{outcome, {}}));
  }

  // Ends the wait for a session.
  void OnSlot(std::optional<balancer::SessionPool::Slot> slot) {
    if (session_waiter_ != nullptr)
      std::exchange(session_waiter_, nullptr)->OnSlot(std::move(slot));
  }

  OutgoingBody& request_body() override { return request_body_; }
  const OutgoingBody& request_body() const override { return request_body_; }

 private:
  // CallStateMachine implementation.
  MonotonicTime Now() const override { return host_.world_.loop.now(); }

  void StartTimer(absl::Duration delay) override {
    host_.world_.loop.After(std::max(delay, absl::ZeroDuration()),
                            [weak_call = weak_from_this(), id = timer_id_] {
                              const auto call = weak_call.lock();
                              if (call != nullptr && call->timer_id_ == id) call->OnTimer();
                            });
  }
  void StopTimer() override { ++timer_id_; }

  void Connect() override {
    const std::vector<std::string>& addresses = pool().desired.seeds;
    node_ = pool()
                .shard.nodes
                .at(static_cast<size_t>(std::ranges::find(addresses, route().backend->address) -
                                        addresses.begin()))
                .get();
    node_boot_id_ = node_->boot_id();
    if (node_->HasJoined()) return OnConnected();
    StreamToBalancer()(
        [](Call& call) { call.OnConnectFailed(/*unreachable=*/true, "connection refused"); });
  }

  bool SendRequest() override {
    Random& random = host_.random_;
    pool().shard.world.Record(node_->id(), "attempt", {{"operation", operation_->id}});
    const auto respond = [stream = StreamToBalancer()](const absl::Status& status, Reply reply) {
      stream([status, reply = std::move(reply)](Call& call) mutable {
        call.reply_ = std::move(reply);
        call.OnStreamHeaders(ResponseHeadersFor(status), /*end_stream=*/true);
      });
    };
    NodeCall request{host_.world_, pool().shard, *node_, request_headers(), operation_, respond};
    absl::Duration latency = kBalancerLatency;
    if (random.Chance(Now() < pool().broken_until ? 0.7 : host_.loss_probability_)) {
      if (random.Chance(0.5)) latency *= 100;
      request.respond = [](const absl::Status&, const Reply&) {};
      host_.world_.loop.After(
          DrawDuration(random, 100 * kBalancerLatency), [stream = StreamToBalancer()] {
            stream([](Call& call) { call.OnStreamClosed({.connection_lost = true}); });
          });
    }
    node_->After(DrawDuration(random, latency),
                 [request = std::move(request)]() mutable { ServeCall(std::move(request)); });
    return true;
  }

  void ReleaseStream(State, std::optional<uint32_t>) override { ++stream_id_; }

  // Every response consists of one block of headers. Its message is passed in `reply_`.
  void OnResponseData(absl::string_view) override {}
  void OnResponseEnd(HeaderList&&) override {}

  // SessionSource implementation.
  void Acquire(balancer::SessionStage& waiter) override {
    session_waiter_ = &waiter;
    host_.AcquireSessionSlot(shared_from_this());
  }
  void Cancel(balancer::SessionStage&) override { session_waiter_ = nullptr; }
  void OnSessionExpired(balancer::SessionStage&) override {}

  // CallStateMachine::Listener implementation.
  bool CanRetry() const override { return true; }
  void PrepareRetry() override {}

  void OnResponseHeaders(HeaderList&& headers, bool) override {
    if (OutcomeOf(reply_) == Outcome::kOk) return Finish(std::move(reply_));
    FinishWithError(balancer::FindOutcome(headers)->execution == rpc::Execution::kUnknown);
  }

  void OnBackendDone(const balancer::CallFailure* failure) override {
    host_.world_.Record(NodeId(), "call-failed",
                        {{"operation", operation_->id}, {"reason", 0, failure->reason.c_str()}});
    FinishWithError(may_have_executed());
  }

  // Returns a function that sends an event to this call. The end of the attempt discards the event.
  std::function<void(std::function<void(Call&)>)> StreamToBalancer() {
    return [&host = host_, weak_call = weak_from_this(),
            id = stream_id_](std::function<void(Call&)> event) {
      host.world_.loop.After(DrawDuration(host.random_, kBalancerLatency),
                             [weak_call, id, event = std::move(event)] {
                               const auto call = weak_call.lock();
                               if (call != nullptr && call->stream_id_ == id) event(*call);
                             });
    };
  }

  void Finish(Reply reply) {
    host_.calls_.erase(id_);
    host_.world_.loop.After(
        kBalancerLatency,
        [done = std::move(done_), reply = std::move(reply)]() mutable { done(std::move(reply)); });
  }

  ShardBalancer& host_;
  const uint64_t id_;
  const std::shared_ptr<KeyOperation> operation_;
  ReplyCallback done_;
  OutgoingBody request_body_;
  balancer::SessionStage* session_waiter_ = nullptr;
  uint64_t timer_id_ = 0;  // Incremented to cancel the timer.

  // The current attempt.
  uint64_t stream_id_ = 0;
  Node* node_ = nullptr;
  uint64_t node_boot_id_ = 0;
  Reply reply_;
};

ShardBalancer::ShardBalancer(ShardedWorld& world, double loss_probability, Random random)
    : world_(world), loss_probability_(loss_probability), random_(random) {
  const std::vector<std::string> policies = balancer::PolicyNames();
  balancer::Settings settings;
  settings.policy = DrawFrom(random_, policies);
  if (random_.Chance(0.5)) settings.write_routing = balancer::WriteRouting::kPolicy;
  for (const auto& shard : world_.shards) {
    Pool& pool = *(pools_[shard->name] = std::make_unique<Pool>(*shard));
    pool.desired.settings = settings;
    for (const auto& node : shard->nodes)
      pool.desired.seeds.push_back(BackendAddressOf(node->id()));
    pool.context.emplace(pool.updater.Update(pool.desired, pool.observed, world_.loop.now()),
                         random_.Next(), balancer::RetryBudget::Options(), &counters_);
    pool.context->root = &*PoolOf(etcd::kRootShard).context;
  }
}

ShardBalancer::~ShardBalancer() = default;

void ShardBalancer::Start() {
  world_.checker.AddMapHook([this] {
    if (world_.loop.now() < maps_withheld_until_)
      world_.CountFault(MoveFault::kStaleMap, world_.root());
    world_.loop.After(DrawDuration(random_, absl::Milliseconds(10)), [this] { LearnMap(); });
  });
  Tick();
}

void ShardBalancer::BreakConnections(const Shard& shard, absl::Duration duration) {
  PoolOf(shard.name).broken_until = world_.loop.now() + duration;
}

void ShardBalancer::Heal() {
  loss_probability_ = 0;
  maps_withheld_until_ = {};
  for (const auto& [name, pool] : pools_) pool->broken_until = {};
}

void ShardBalancer::Tick() {
  world_.loop.After(kViewInterval, [this] { Tick(); });
  for (const auto& [name, pool] : pools_) UpdateView(*pool);
  LearnMap();
  const auto calls = calls_;  // A call that fails removes itself from the original.
  for (const auto& [id, call] : calls) call->CloseStreamIfBroken();
}

void ShardBalancer::LearnMap() {
  const int64_t old_version = map_->version();
  if (world_.loop.now() < maps_withheld_until_) return;
  for (const auto& node : world_.root().nodes) {
    if (!node->HasJoined()) continue;
    const auto view = node->member().View();
    if (view->shard_state() != nullptr && view->shard_state()->map().version() > map_->version())
      map_ = std::make_shared<shardpb::ShardMap>(view->shard_state()->map());
  }
  if (map_->version() == old_version) return;
  Pool& root = PoolOf(etcd::kRootShard);
  root.context->shards.clear();
  for (const shardpb::Shard& shard : map_->shards()) {
    if (shard.name() != etcd::kRootShard)
      root.context->shards[shard.name()] = &*PoolOf(shard.name()).context;
  }
  UpdateView(root);
}

void ShardBalancer::UpdateView(Pool& pool) {
  for (const auto& node : pool.shard.nodes) {
    balancer::ObservedBackend& observed = pool.observed[BackendAddressOf(node->id())];
    observed.connected = node->HasJoined();
    observed.error = observed.connected ? "" : "connection refused";
    if (!observed.connected || node->paused()) continue;
    observed.view = ViewOf(*node);
    observed.view->cluster_uuid = pool.shard.uuid;
    observed.view_receive_time = world_.loop.now();
  }
  const auto view = pool.updater.Update(pool.desired, pool.observed, world_.loop.now(),
                                        [&](balancer::View& next) {
                                          if (pool.shard.is_root()) {
                                            next.shard_map = map();
                                          } else {
                                            next.shard = pool.shard.name;
                                          }
                                        });
  if (std::exchange(pool.context->view, view)->version == view->version) return;
  pool.context->router.SetView(view);
  for (const auto& [id, call] : calls_) call->OnViewChanged();
}

std::shared_ptr<ShardBalancer::Call> ShardBalancer::NewCall(Pool& pool,
                                                            std::shared_ptr<KeyOperation> operation,
                                                            absl::Duration timeout,
                                                            ReplyCallback done) {
  auto [method, body] = EncodeForRouting(*operation);
  const etcd::MethodInfo& info = etcd::GetMethodInfo(method);
  HeaderList headers;
  headers.Add(":path", info.path);
  headers.Add("grpc-timeout", FormatGrpcTimeout(timeout));
  if (!operation->request_id.empty()) headers.Add(etcd::kRequestIdKey, operation->request_id);
  balancer::RetryRules rules = balancer::ChooseRetryRules(&info, headers, kMaxCallWait);
  if (method == etcd::Method::kOpenSession)
    rules = {.idempotent = false, .may_crash_backend = false, .max_wait = kMaxCallWait};

  const auto call =
      std::make_shared<Call>(*this, pool, info, std::move(operation), std::move(done));
  calls_[call->id()] = call;
  call->request_headers() = std::move(headers);
  call->set_rules(rules);
  // Some requests cannot be parsed, as if they were compressed.
  if (random_.Chance(0.9)) call->request_body().Append(std::move(body));
  call->request_body().End({});
  world_.loop.After(timeout, [weak_call = std::weak_ptr(call)] {
    if (const auto late_call = weak_call.lock())
      late_call->FinishWithError(/*is_outcome_unknown=*/true);
  });
  return call;
}

void ShardBalancer::StartCall(std::shared_ptr<KeyOperation> operation, absl::Duration timeout,
                              ReplyCallback done) {
  NewCall(PoolOf(etcd::kRootShard), std::move(operation), timeout, std::move(done))->Start();
}

// Takes the place of the proxy's SessionBroker. No secret is proposed twice (see LogChecker).
void ShardBalancer::AcquireSessionSlot(const std::shared_ptr<Call>& call) {
  Pool& pool = call->pool();
  if (auto slot = pool.sessions.Acquire()) return call->OnSlot(std::move(slot));
  pool.calls_awaiting_session.push_back(call);
  if (pool.calls_awaiting_session.size() > 1) return;
  const auto secret = static_cast<int64_t>(random_.Next() >> 1);
  const auto operation = std::make_shared<KeyOperation>();
  operation->write = kv::OpenSessionRequest{secret};
  const auto on_opened = [this, &pool, secret](Reply&& reply) {
    const kv::Response& response = std::get<WriteReply>(reply).result.response;
    if (const auto* session = std::get_if<kv::OpenSessionResponse>(&response))
      pool.sessions.AddSession(session->id, secret);
    for (const auto& weak_call : std::exchange(pool.calls_awaiting_session, {})) {
      if (const auto waiting_call = weak_call.lock()) AcquireSessionSlot(waiting_call);
    }
  };
  NewCall(pool, operation, absl::Seconds(1), on_opened)->Start();
}

}  // namespace synod::sim
