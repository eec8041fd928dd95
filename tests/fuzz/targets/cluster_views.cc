// Fuzzes the balancer's handling of cluster views. A view is a message in which a node reports the
// member list, the leader and its own load. One malicious node sends the fuzz input, and two other
// nodes send valid views. The balancer merges these reports into a balancer::View, and must still
// be able to serialize the result and to use it for routing.
#include <grpcpp/support/status.h>

#include <array>
#include <memory>

#include "balancer/admin/state.h"
#include "balancer/control/core/view_updater.h"
#include "balancer/control/evidence_collector.h"
#include "balancer/control/from_proto.h"
#include "balancer/policies/router.h"
#include "common/base/check.h"
#include "common/diagnosis/diagnose.h"
#include "synod/balancer/v1/admin.pb.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace cluster_views {

using balancer::ObservedBackend;
using balancer::ObservedBackends;
using balancer::View;

constexpr std::array kAddresses = {"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"};
constexpr uint32_t kMinExpectedWeight = 10;
constexpr uint32_t kMaxExpectedWeight = 10'000;

// Returns a valid view as reported by `node` (1, 2 or 3).
cluster::v1::View ValidView(uint64_t node) {
  cluster::v1::View view;
  view.set_cluster_id(7);
  view.set_cluster_uuid(ClusterUuid(7, 7).ToString());
  view.set_member_id(node);
  for (uint64_t id = 1; id <= kAddresses.size(); ++id) {
    cluster::v1::Member* member = view.add_members();
    member->set_id(id);
    member->set_name("n" + std::to_string(id));
    member->add_client_urls(std::string("http://") + kAddresses[id - 1]);
  }
  view.set_configuration_version(3);
  view.set_leader_id(1);
  view.mutable_leader_ballot()->set_round(5);
  view.mutable_leader_ballot()->set_node(1);
  view.mutable_load()->set_cpu_utilization(0.5);
  view.mutable_load()->set_requests_per_second(100);
  return view;
}

void CheckRoutable(const std::shared_ptr<const View>& view, MonotonicTime now) {
  SYNOD_CHECK(!view->backends.empty());
  SYNOD_CHECK(!view->leader_index || *view->leader_index < view->backends.size());
  for (const balancer::Backend& backend : view->backends) {
    const uint32_t weight = backend.weight.value_or(kMinExpectedWeight);
    SYNOD_CHECK(weight >= kMinExpectedWeight && weight <= kMaxExpectedWeight)
        << backend.name << " " << weight;
  }
  balancer::Router router(view, /*seed=*/1);
  for (const char* path : {"/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put"}) {
    const balancer::Route route = router.Pick({.path = path}, now);
    SYNOD_CHECK(route.backend != nullptr || !route.error.empty());
  }
}

// Renders the view for the admin API, /state and /metrics.
void Render(const View& view, const ObservedBackends& observed, MonotonicTime now) {
  const diagnosis::Evidence evidence = balancer::EvidenceCollector().Update(view, observed, now);
  const balancer::TrafficHistory traffic(now);
  const balancer::StateSource source{.view = [&] { return std::make_shared<View>(view); },
                                     .counters = [] { return balancer::ProxyCounters(); },
                                     .diagnosis = [&] { return diagnosis::Diagnose(evidence); },
                                     .traffic = &traffic,
                                     .timeline = nullptr};
  balancer::v1::State state;
  balancer::FillState(source, &state);
  SYNOD_CHECK(balancer::v1::State().ParseFromString(state.SerializeAsString()))
      << "the serialized state cannot be parsed";
  balancer::StateJson(source, {source});
  balancer::CollectMetrics({source});
}

void Run(absl::string_view input) {
  cluster::v1::View malicious_view;
  const bool is_parsed =
      malicious_view.ParseFromArray(input.data(), static_cast<int>(input.size()));
  balancer::DesiredState desired;
  desired.settings.policy = "weighted";
  desired.seeds = {kAddresses.begin(), kAddresses.end()};
  ObservedBackends observed;
  for (uint64_t node = 1; node <= kAddresses.size(); ++node) {
    ObservedBackend& backend = observed[kAddresses[node - 1]];
    backend.connected = true;
    backend.view_message = std::make_shared<cluster::v1::View>(
        node == 2 && is_parsed ? malicious_view : ValidView(node));
    backend.view = balancer::FromProto(*backend.view_message);
  }
  if (!is_parsed) {
    ObservedBackend& failed_backend = observed[kAddresses[1]];
    failed_backend.connected = false;
    failed_backend.error =
        balancer::DescribeError({grpc::StatusCode::UNAVAILABLE, std::string(input)});
  }
  balancer::ViewUpdater updater(/*generic=*/false);
  std::shared_ptr<const View> view;
  MonotonicTime now = MonotonicTime::FromOrigin(absl::Hours(1));
  for (int round = 0; round < 3; ++round) {
    now += absl::Seconds(6);  // computing weights requires ten seconds of load reports
    for (auto& [address, backend] : observed) backend.view_receive_time = now;
    view = updater.Update(desired, observed, now);
    CheckRoutable(view, now);
  }
  Render(*view, observed, now);
}

std::vector<std::string> Seeds() {
  cluster::v1::View newer_view = ValidView(2);
  newer_view.set_configuration_version(9);
  newer_view.mutable_members(0)->set_non_voting(true);
  newer_view.mutable_members(2)->clear_client_urls();
  newer_view.mutable_leader_ballot()->set_round(9);
  newer_view.set_leader_id(2);
  newer_view.add_conditions()->set_kind(cluster::v1::Condition::SLOW_LINK);
  newer_view.mutable_conditions(0)->set_value(0.5);
  return {ValidView(2).SerializeAsString(), newer_view.SerializeAsString(), "an error: \xc3\xa4"};
}

}  // namespace cluster_views

const Target kClusterViews{"cluster_views", cluster_views::Run, cluster_views::Seeds};

}  // namespace synod::fuzz
