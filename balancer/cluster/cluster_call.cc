#include "balancer/cluster/cluster_call.h"

#include <array>
#include <utility>

#include "balancer/cluster/held_relay.h"
#include "balancer/cluster/multiplexed_relay.h"
#include "balancer/cluster/requests/request_stages.h"
#include "balancer/cluster/resumed_relay.h"
#include "balancer/cluster/revision_stage.h"
#include "balancer/cluster/stages/method_rules.h"
#include "balancer/cluster/switch/switch_stage.h"
#include "balancer/proxy/generic_call.h"

namespace synod::balancer {
namespace {

// These stages run once per call.
constexpr auto kClusterRequestStages = std::to_array<RequestStage>({
    CheckProtocol,
    CheckAccess,
    RejectInternalMethods,
    LimitRate,
    DescribeClient,
    ApplyRouteTimeout,
    ChooseClusterRules,
});

enum class RelayKind : uint8_t { kPlain, kHeld, kResumed, kMultiplexed };

RelayKind ChooseRelay(const Call::Args& args, bool passes_through) {
  if (args.method == nullptr) return RelayKind::kPlain;  // Such as a method of a newer release.
  const etcd::Method method = args.method->method;
  if (!args.is_grpc || !ResumableStream::Supports(method)) return RelayKind::kHeld;

  const bool is_sharded = args.pool.shard_map() != nullptr;
  if (is_sharded && method == etcd::Method::kWatch) return RelayKind::kMultiplexed;
  // A stream must continue on another node after a failure, or when its keys move to another shard
  // or away from etcd.
  const bool may_move = args.pool.hides_failures() || passes_through ||
                        (is_sharded && method != etcd::Method::kLeaseKeepAlive);
  return may_move ? RelayKind::kResumed : RelayKind::kHeld;
}

// `etcd` is null unless the call passes through to etcd.
template <class ListeningRelay>
void UseRelay(Call& call, std::unique_ptr<ListeningRelay> relay, SwitchStage* etcd) {
  call.backend().set_listener(etcd != nullptr ? etcd->FilterResponses(relay.get()) : relay.get());
  call.SetRelay(std::move(relay));
}

}  // namespace

std::unique_ptr<Call> MakeClusterCall(Call::Args&& args, const HeaderList& headers,
                                      ClusterWorker& worker, ClientRevisions& revisions) {
  const etcd::MethodInfo* const method = args.method;
  SwitchTracker* const tracker = worker.FindPendingSwitch(args.pool, method, headers);
  const RelayKind kind = ChooseRelay(args, /*passes_through=*/tracker != nullptr);
  auto call = std::make_unique<Call>(std::move(args), TraitsOf(method), kClusterRequestStages);

  // These stages run before each attempt.
  BackendCall& backend = call->backend();
  SwitchStage* const etcd =
      tracker != nullptr ? &backend.AddStage<SwitchStage>(tracker, &backend, method) : nullptr;
  const ClusterStages stages = AddClusterStages(backend, method, &worker);
  if (kind == RelayKind::kHeld) backend.AddStage<RevisionStage>(call.get(), &revisions);

  const ClusterRelayArgs relay_args{*call, worker, revisions, stages};
  switch (kind) {
    case RelayKind::kPlain:
      UsePlainRelay(*call);
      break;
    case RelayKind::kHeld:
      UseRelay(*call, std::make_unique<HeldRelay>(relay_args), etcd);
      break;
    case RelayKind::kResumed:
      UseRelay(*call, std::make_unique<ResumedRelay>(relay_args, etcd), etcd);
      break;
    case RelayKind::kMultiplexed:
      call->SetRelay(std::make_unique<MultiplexedRelay>(relay_args));
      break;
  }
  return call;
}

std::unique_ptr<Exchange> MakeJsonCallToEtcd(JsonGateway& gateway, Call::Args args,
                                             const HeaderList& headers, ClusterWorker& worker,
                                             ClientRevisions& revisions) {
  args.is_grpc = true;
  const auto make_call = [args, &worker, &revisions](HeaderList& request, HttpSession* session) {
    request.RemoveIf([](absl::string_view name) {
      return name == "content-length" || name == "grpc-accept-encoding";
    });
    request.SetOrAdd("content-type", "application/grpc");
    request.SetOrAdd("te", "trailers");
    request.SetOrAdd(kGatewayHeader, "*/*");

    Call::Args inner = args;
    inner.session = session;
    return InnerCall{.exchange = MakeClusterCall(std::move(inner), request, worker, revisions),
                     .is_write = args.method->kind == etcd::MethodKind::kWrite};
  };
  return gateway.Begin(headers, args.method->path, &args.client.connection(), make_call);
}

}  // namespace synod::balancer
