#include "balancer/proxy/generic_call.h"

#include <array>
#include <utility>

#include "balancer/failover/route_stage.h"
#include "balancer/proxy/gate_stage.h"
#include "balancer/proxy/hedged_relay.h"
#include "balancer/proxy/plain_relay.h"
#include "balancer/proxy/split_stage.h"

namespace synod::balancer {
namespace {

// These stages run once per call.
constexpr auto kGenericRequestStages = std::to_array<RequestStage>({
    CheckProtocol,
    CheckAccess,
    RequireGrpc,
    RequireHashKey,
    LimitRate,
    DescribeCaller,
    DetectLoop,
    ApplyRouteTimeout,
    ChooseGenericRules,
});

// These stages run before each attempt. The GateStage is last, because it reserves a slot on the
// backend, which the attempt must use at once.
void AddGenericStages(const Call& call, BackendCall& backend) {
  backend.AddStage<RouteStage>();
  backend.AddStage<SplitStage>(&call.worker(), &call.rule());
  backend.AddStage<GateStage>(&backend, &call.rule(), &call.caller().id);
}

}  // namespace

std::unique_ptr<Call> MakeGenericCall(Call::Args&& args) {
  const bool is_repeated = args.is_grpc && args.rule->repeat;
  auto call = std::make_unique<Call>(std::move(args), MethodTraits(), kGenericRequestStages);
  AddGenericStages(*call, call->backend());

  if (is_repeated) {
    call->SetRelay(
        std::make_unique<HedgedRelay>(call.get(), *call->rule().repeat, AddGenericStages));
  } else {
    UsePlainRelay(*call);
  }
  return call;
}

void UsePlainRelay(Call& call) {
  auto relay = std::make_unique<PlainRelay>(&call);
  call.backend().set_listener(relay.get());
  call.SetRelay(std::move(relay));
}

}  // namespace synod::balancer
