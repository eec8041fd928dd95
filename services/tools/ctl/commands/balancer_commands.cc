// The lb commands, which call the balancer's admin service.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <iostream>
#include <memory>
#include <string>
#include <type_traits>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/grpc/outcome.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/diagnosis.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/table.h"
#include "synod/balancer/v1/admin.grpc.pb.h"

namespace synod::ctl {
namespace {

using balancer::v1::Admin;
using balancer::v1::State;
using PoolFlag = std::shared_ptr<std::string>;

// `p99_us` is zero if there were no recent calls, or if the balancer is too old to measure latency.
std::string FormatLatency(double p50_us, double p99_us) {
  return p99_us == 0 ? "" : absl::StrFormat("%.2f/%.2f ms", p50_us / 1000, p99_us / 1000);
}

std::string BackendLabel(const balancer::v1::Backend& backend) {
  std::string label = backend.name();
  if (backend.leader()) label += " *";
  if (!backend.role().empty() && backend.role() != "voter") label += " (" + backend.role() + ")";
  if (!backend.zone().empty()) label += " in " + backend.zone();
  return label;
}

void PrintPool(const State& state) {
  std::cout << "policy " << state.policy() << ", ";
  if (state.generic()) {
    std::cout << "generic mode (all requests are routed by the policy)\n";
  } else {
    std::cout << "writes to " << state.write_routing() << ", leader "
              << (state.leader().empty() ? "unknown" : state.leader()) << "\n";
    std::cout << "cluster "
              << (state.cluster_uuid().empty() ? "not selected" : state.cluster_uuid()) << "\n";
  }
  int ready_count = 0;
  bool has_weights = false;
  std::vector<Row> rows;
  std::string reasons;
  for (const auto& backend : state.backends()) {
    ready_count += backend.state() == "ready";
    has_weights = has_weights || backend.weight() > 1;  // Every policy honors 0 and 1.
    rows.push_back({BackendLabel(backend),
                    backend.address() == backend.name() ? "" : backend.address(), backend.state(),
                    backend.has_weight() ? absl::StrCat(backend.weight()) : "",
                    absl::StrCat(backend.calls_in_flight()), absl::StrCat(backend.calls_total()),
                    absl::StrCat(backend.failures_total()),
                    FormatLatency(backend.read_latency_us(), backend.read_latency_p99_us()),
                    FormatLatency(backend.write_latency_us(), backend.write_latency_p99_us()),
                    absl::StrFormat("%.1f%%", 100 * backend.share())});
    const std::string& reason =
        backend.reason().empty() ? backend.share_reason() : backend.reason();
    if (!reason.empty()) absl::StrAppend(&reasons, backend.name(), ": ", reason, "\n");
  }
  std::cout << ready_count << " of " << state.backends_size() << " backends ready\n";
  if (has_weights && state.policy() != "weighted" && state.policy() != "least_request") {
    std::cout << "weights have no effect, except for weight 0: only the weighted and "
                 "least_request policies use them\n";
  }
  std::cout << FormatColumns({"BACKEND", "ADDRESS", "STATE", "WEIGHT", "OPEN", "CALLS", "FAILURES",
                              "READ P50/P99", "WRITE P50/P99", "SHARE"},
                             rows)
            << reasons;
}

void PrintState(const State& state, bool with_diagnosis) {
  const bool is_named = state.other_pools_size() > 0 || state.pool() != "default";
  std::vector<Row> routes;
  for (int i = 0; i <= state.other_pools_size(); ++i) {
    const State& pool = i == 0 ? state : state.other_pools(i - 1);
    if (is_named)
      std::cout << (i == 0 ? "" : "\n") << "pool " << pool.pool()
                << (pool.shard().empty() ? "" : " (shard " + pool.shard() + ")") << "\n";
    if (with_diagnosis && pool.has_diagnosis())
      std::cout << FormatDiagnosis(pool.diagnosis()) << (is_named ? "" : "\n");
    PrintPool(pool);
    for (const auto& route : pool.routes()) {
      if (route.pool().empty() && i > 0) continue;
      routes.push_back({route.route(), route.pool(), absl::StrCat(route.calls()),
                        absl::StrCat(route.errors()), route.last_error()});
    }
  }
  std::ranges::sort(routes);
  if (with_diagnosis && !routes.empty())
    std::cout << "\n" << FormatColumns({"ROUTE", "POOL", "CALLS", "ERRORS", "LAST ERROR"}, routes);
}

template <class Request>
absl::StatusOr<State> CallBalancer(const Session& session, const AdminEndpoint& admin,
                                   UnaryMethod<Admin, Request, State> method,
                                   const Request& request) {
  const auto channel = session.ConnectToAdmin(admin);
  constexpr char kRemedy[] =
      "; set --admin to the --admin-grpc-listen address of a running balancer (usually port 2382)";
  if (!channel.ok()) {
    return absl::UnavailableError(absl::StrCat("cannot connect to ", admin.endpoint, " (",
                                               channel.status().message(), ")", kRemedy));
  }
  State state;
  const auto context = session.NewContext();
  const auto stub = Admin::NewStub(*channel);
  const absl::Status status = ToAbslStatus((stub.get()->*method)(context.get(), request, &state));
  if (status.ok()) return state;
  // During an outage, a client port rejects the call as unavailable, with an outcome trailer.
  if (absl::IsUnimplemented(status) ||
      context->GetServerTrailingMetadata().contains(rpc::kOutcomeKey)) {
    return absl::UnimplementedError(
        absl::StrCat(admin.endpoint, " is not a balancer's gRPC admin port", kRemedy));
  }
  return absl::Status(status.code(),
                      absl::StrCat(admin.endpoint, ": ", status.message(),
                                   ExitCodeOf(status) == kBadConnection ? kRemedy : ""));
}

// Calls an admin method on every balancer in --admin and prints the states that they return. If the
// method makes a change, also lists the balancers that were updated. Continues after a failure, and
// returns the exit code of the last failure.
template <class Request>
ExitCode CallAdmin(const Session& session, const std::string& pool,
                   UnaryMethod<Admin, Request, State> method, Request request) {
  request.set_pool(pool);
  constexpr bool kIsChange = !std::is_same_v<Request, balancer::v1::GetStateRequest>;
  const auto admins = session.ResolveAdminEndpoints();
  if (!admins.ok()) return Session::Fail(admins.status());
  std::ostream& notes = session.json() ? std::cerr : std::cout;
  ExitCode exit_code = kOk;
  std::vector<std::string> succeeded;
  for (const AdminEndpoint& admin : *admins) {
    const absl::StatusOr<State> state = CallBalancer(session, admin, method, request);
    if (!state.ok()) {
      exit_code = Session::Fail(state.status());
      continue;
    }
    succeeded.push_back(admin.endpoint);
    if (admins->size() > 1) notes << "balancer " << admin.endpoint << "\n";
    if (!session.json()) {
      PrintState(*state, !kIsChange);
      continue;
    }
    Json json = {{"balancer", admin.endpoint}};
    json.update(Json::parse(ToJson(*state)));
    PrintJson(json);
  }
  if (kIsChange && !succeeded.empty()) {
    notes << "updated " << succeeded.size() << " of " << admins->size()
          << " balancers: " << absl::StrJoin(succeeded, ", ")
          << "\nthe change lasts until the balancer restarts\n";
  }
  return exit_code;
}

absl::StatusOr<balancer::v1::SetWeightsRequest> MakeWeightsRequest(const std::string& text) {
  balancer::v1::SetWeightsRequest request;
  ASSIGN_OR_RETURN(const auto weights, ParseWeights(text));
  request.mutable_weights()->insert(weights.begin(), weights.end());
  return request;
}

void AddDrainCommand(CLI::App& lb, Action& action, const PoolFlag& pool, const std::string& name,
                     const std::string& help,
                     UnaryMethod<Admin, balancer::v1::DrainRequest, State> method) {
  const auto backend = std::make_shared<std::string>();
  auto* command = lb.add_subcommand(name, help);
  command->add_option("backend", *backend, "Node name or address")->required();
  SetAction(command, action, [pool, backend, method](const Session& session) {
    balancer::v1::DrainRequest request;
    request.set_backend(*backend);
    return CallAdmin(session, *pool, method, request);
  });
}

void AddAdoptCommand(CLI::App& lb, Action& action, const PoolFlag& pool) {
  const auto uuid = std::make_shared<std::string>();
  auto* command = lb.add_subcommand("adopt", "Switches the balancer to a different cluster");
  command->add_option("uuid", *uuid, "Cluster UUID, as shown by 'lb status'")->required();
  SetAction(command, action, [pool, uuid](const Session& session) {
    balancer::v1::AdoptClusterRequest request;
    request.set_cluster_uuid(*uuid);
    return CallAdmin(session, *pool, &Admin::Stub::AdoptCluster, request);
  });
}

}  // namespace

void AddBalancerCommands(CLI::App& app, Action& action) {
  auto* lb = app.add_subcommand("lb", "Inspects and configures the balancers (see --admin)")
                 ->require_subcommand(1);
  const auto pool = std::make_shared<std::string>();
  lb->add_subcommand("status", "Prints the balancing policy and backend status")
      ->callback([&action, pool] {
        action = [pool](const Session& session) {
          return CallAdmin(session, *pool, &Admin::Stub::GetState, balancer::v1::GetStateRequest());
        };
      });

  const auto policy = std::make_shared<std::string>();
  auto* set_policy =
      lb->add_subcommand("policy", "Changes the balancing policy without dropping requests");
  set_policy
      ->add_option(
          "name", *policy,
          "Policy name, such as performance or round_robin; an unknown name lists all policies")
      ->required();
  SetAction(set_policy, action, [pool, policy](const Session& session) {
    balancer::v1::SetPolicyRequest request;
    request.set_policy(*policy);
    return CallAdmin(session, *pool, &Admin::Stub::SetPolicy, request);
  });

  const auto weights = std::make_shared<std::string>();
  auto* set_weights = lb->add_subcommand(
      "weights", "Sets static weights for the weighted and least_request policies");
  set_weights
      ->add_option("weights", *weights, "Comma-separated NAME=WEIGHT pairs, such as n1=5,n2=3,n3=1")
      ->required();
  SetAction(set_weights, action, [pool, weights](const Session& session) {
    const auto request = MakeWeightsRequest(*weights);
    if (!request.ok()) return Session::FailInput(request.status());
    return CallAdmin(session, *pool, &Admin::Stub::SetWeights, *request);
  });

  AddDrainCommand(*lb, action, pool, "drain", "Stops sending new requests to a backend",
                  &Admin::Stub::Drain);
  AddDrainCommand(*lb, action, pool, "undrain", "Resumes sending requests to a drained backend",
                  &Admin::Stub::Undrain);
  AddAdoptCommand(*lb, action, pool);
  for (CLI::App* command : lb->get_subcommands({}))
    command->add_option("--pool", *pool, "Pool of backends, if the balancer has several")
        ->type_name("NAME");
}

}  // namespace synod::ctl
