// The lb commands that show and change the pools, through a balancer's admin service.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <iostream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "common/base/clock.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "services/tools/ctl/balancer/admin_client.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/diagnosis.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/table.h"
#include "synod/balancer/v1/admin.grpc.pb.h"

namespace synod::ctl {
namespace {

using balancer::v1::Admin;
using balancer::v1::State;

constexpr absl::Duration kDrainPollInterval = absl::Milliseconds(200);
// An election in the store must not end the wait for a drain.
constexpr absl::Duration kMaxOutage = absl::Seconds(10);

struct LbArguments {
  std::string value;  // The positional argument.
  std::string pool;
  bool is_local = false;
  bool waits = false;
  absl::Duration grace = absl::InfiniteDuration();
};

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

void PrintResponse(const Session& session, const AdminEndpoint& admin, const State& state,
                   bool is_status) {
  if (session.json()) {
    Json json = {{"balancer", admin.endpoint}};
    json.update(Json::parse(ToJson(state)));
    return PrintJson(json);
  }
  if (!state.policy().empty()) PrintState(state, /*with_diagnosis=*/is_status);
  if (is_status) std::cout << FormatBalancerList(state.balancers());
}

ExitCode ShowStatus(const Session& session, const LbArguments& arguments) {
  return ForEachBalancer(
      session,
      [&](const AdminEndpoint& admin, const AdminClient& client) -> absl::StatusOr<ExitCode> {
        balancer::v1::GetStateRequest request;
        request.set_pool(arguments.pool);
        ASSIGN_OR_RETURN(State state, client.Call(&Admin::Stub::GetState, request));
        // The pools are worth showing even if the store cannot list the balancers.
        const auto list =
            client.Call(&Admin::Stub::ListBalancers, balancer::v1::ListBalancersRequest());
        if (list.ok()) {
          *state.mutable_balancers() = *list;
        } else if (!absl::IsUnimplemented(list.status())) {
          state.mutable_balancers()->set_error(std::string(list.status().message()));
        }
        PrintResponse(session, admin, state, /*is_status=*/true);
        return kOk;
      });
}

// Makes a change through every balancer in --admin, and says which balancers it has reached.
template <class Request>
ExitCode ChangeBalancers(const Session& session, const LbArguments& arguments,
                         UnaryMethod<Admin, Request, State> method, Request request) {
  if constexpr (requires { request.pool(); }) request.set_pool(arguments.pool);
  if constexpr (requires { request.local(); }) request.set_local(arguments.is_local);
  std::ostream& notes = session.json() ? std::cerr : std::cout;
  std::vector<std::string> changed_alone;
  std::string local_reason;
  const ExitCode exit_code = ForEachBalancer(
      session,
      [&](const AdminEndpoint& admin, const AdminClient& client) -> absl::StatusOr<ExitCode> {
        ASSIGN_OR_RETURN(const State state, client.Call(method, request, /*waits=*/true));
        PrintResponse(session, admin, state, /*is_status=*/false);
        if (state.balancers().balancers().empty()) {
          changed_alone.push_back(admin.endpoint);
          local_reason = state.balancers().local_reason();
          return kOk;
        }
        notes << "the change is stored in the cluster\n";
        return ReportConfirmations(state.balancers(), "updated", notes);
      });
  if (changed_alone.empty()) return exit_code;

  notes << "updated " << changed_alone.size() << " of "
        << session.ResolveAdminEndpoints().value_or(std::vector<AdminEndpoint>()).size()
        << " balancers: " << absl::StrJoin(changed_alone, ", ")
        << "\nthe change lasts until the balancer restarts"
        << (arguments.is_local || local_reason.empty() ? "" : " (" + local_reason + ")") << "\n";
  return exit_code;
}

ExitCode SetPolicy(const Session& session, const LbArguments& arguments) {
  balancer::v1::SetPolicyRequest request;
  request.set_policy(arguments.value);
  return ChangeBalancers(session, arguments, &Admin::Stub::SetPolicy, request);
}

ExitCode SetWeights(const Session& session, const LbArguments& arguments) {
  const auto weights = ParseWeights(arguments.value);
  if (!weights.ok()) return Session::FailInput(weights.status());
  balancer::v1::SetWeightsRequest request;
  request.mutable_weights()->insert(weights->begin(), weights->end());
  return ChangeBalancers(session, arguments, &Admin::Stub::SetWeights, request);
}

balancer::v1::DrainRequest MakeDrainRequest(const LbArguments& arguments) {
  balancer::v1::DrainRequest request;
  request.set_backend(arguments.value);
  request.set_pool(arguments.pool);
  request.set_local(arguments.is_local);
  return request;
}

// Returns once none of the balancers that `client` knows has a call to the backend. Sets `is_local`
// if it knows only itself.
absl::StatusOr<ExitCode> AwaitDrain(const AdminClient& client, const LbArguments& arguments,
                                    MonotonicTime grace_end, bool& is_local) {
  const SystemClock clock;
  balancer::v1::DrainRequest request = MakeDrainRequest(arguments);
  MonotonicTime response_time = clock.Monotonic();
  for (uint64_t shown_calls = 0;; absl::SleepFor(kDrainPollInterval)) {
    const auto response = client.Call(&Admin::Stub::GetDrain, request);
    if (absl::IsUnavailable(response.status()) && clock.Monotonic() < response_time + kMaxOutage)
      continue;
    RETURN_IF_ERROR(response.status());
    response_time = clock.Monotonic();

    const balancer::v1::BalancerList& list = *response;
    is_local |= !list.local_reason().empty();
    if (const ExitCode exit_code = ReportShortfalls(list); exit_code != kOk) return exit_code;
    uint64_t open_calls = 0;
    for (const auto& balancer : list.balancers()) open_calls += balancer.open_calls();
    if (open_calls == 0) return kOk;
    if (std::exchange(shown_calls, open_calls) != open_calls)
      std::cerr << "waiting for open calls: " << open_calls << "\n";

    if (request.end_calls() || clock.Monotonic() < grace_end) continue;
    std::cerr << "ending the remaining calls\n";
    request.set_end_calls(true);
    // The backend may have left with its last call in the meantime.
    const absl::Status status = client.Call(&Admin::Stub::Drain, request, /*waits=*/true).status();
    if (!absl::IsNotFound(status)) RETURN_IF_ERROR(status);
  }
}

ExitCode DrainBackend(const Session& session, const LbArguments& arguments) {
  const ExitCode drained =
      ChangeBalancers(session, arguments, &Admin::Stub::Drain, MakeDrainRequest(arguments));
  if (drained != kOk || !arguments.waits) return drained;

  const MonotonicTime grace_end = SystemClock().Monotonic() + arguments.grace;
  bool is_local = false;
  const ExitCode exit_code =
      ForEachBalancer(session, [&](const AdminEndpoint&, const AdminClient& client) {
        return AwaitDrain(client, arguments, grace_end, is_local);
      });
  if (exit_code == kOk)
    (session.json() ? std::cerr : std::cout)
        << arguments.value
        << (is_local ? " has no open calls from these balancers; drain it on any others too\n"
                     : " has no open calls, and can be stopped\n");
  return exit_code;
}

ExitCode UndrainBackend(const Session& session, const LbArguments& arguments) {
  return ChangeBalancers(session, arguments, &Admin::Stub::Undrain, MakeDrainRequest(arguments));
}

ExitCode ResetSettings(const Session& session, const LbArguments& arguments) {
  return ChangeBalancers(session, arguments, &Admin::Stub::Reset, balancer::v1::ResetRequest());
}

ExitCode AdoptCluster(const Session& session, const LbArguments& arguments) {
  balancer::v1::AdoptClusterRequest request;
  request.set_cluster_uuid(arguments.value);
  return ChangeBalancers(session, arguments, &Admin::Stub::AdoptCluster, request);
}

ExitCode ForgetBalancer(const Session& session, const LbArguments& arguments) {
  balancer::v1::ForgetBalancerRequest request;
  request.set_name(arguments.value);
  return ChangeBalancers(session, arguments, &Admin::Stub::ForgetBalancer, request);
}

}  // namespace

void AddBalancerCommands(CLI::App& app, Action& action) {
  auto* lb = app.add_subcommand("lb", "Inspects and configures the balancers (see --admin)")
                 ->require_subcommand(1);
  const auto arguments = std::make_shared<LbArguments>();
  const auto add = [&](const char* name, const char* help,
                       ExitCode (*run)(const Session&, const LbArguments&),
                       const char* argument = nullptr, const char* argument_help = nullptr) {
    CLI::App* const command = lb->add_subcommand(name, help);
    if (argument != nullptr)
      command->add_option(argument, arguments->value, argument_help)->required();
    return SetAction(command, action,
                     [arguments, run](const Session& session) { return run(session, *arguments); });
  };

  CLI::App* const status =
      add("status", "Prints the pools, their backends, and all balancers", ShowStatus);
  CLI::App* const policy =
      add("policy", "Changes the balancing policy without dropping requests", SetPolicy, "name",
          "Policy name, such as performance or round_robin; an unknown name lists all policies");
  CLI::App* const weights =
      add("weights", "Sets static weights for the weighted and least_request policies", SetWeights,
          "weights", "Comma-separated NAME=WEIGHT pairs, such as n1=5,n2=3,n3=1");
  CLI::App* const drain = add("drain", "Stops sending new requests to a backend", DrainBackend,
                              "backend", "Node name or address");
  CLI::App* const undrain = add("undrain", "Resumes sending requests to a drained backend",
                                UndrainBackend, "backend", "Node name or address");
  CLI::App* const reset =
      add("reset", "Returns to the configured policies and weights", ResetSettings);
  AddRouteCommands(*lb, action);
  AddExplainCommand(*lb, action);
  CLI::App* const adopt = add("adopt", "Switches the balancer to a different cluster", AdoptCluster,
                              "uuid", "Cluster UUID, as shown by 'lb status'");
  add("forget", "Stops waiting for a balancer that has vanished", ForgetBalancer, "name",
      "Name of the balancer, as shown by 'lb status'");

  CLI::Option* const wait = drain->add_flag("--wait", arguments->waits,
                                            "Return once no balancer has a call to the backend");
  AddDurationFlag(*drain, "--grace", arguments->grace,
                  "With --wait, end the calls that are still open after this time",
                  /*allow_zero=*/true)
      ->default_str("")
      ->needs(wait);
  for (CLI::App* const command : {status, policy, weights, drain, undrain, reset, adopt})
    command->add_option("--pool", arguments->pool, "Pool of backends, if the balancer has several")
        ->type_name("NAME");
  for (CLI::App* const command : {policy, weights, drain, undrain, reset})
    command->add_flag("--local", arguments->is_local,
                      "Change only the balancers in --admin, until they restart; needs no quorum");
}

}  // namespace synod::ctl
