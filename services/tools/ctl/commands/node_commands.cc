// The `doctor` command, which checks each node's view of the cluster, and `paxos trace`, which
// performs one write and prints the timing of each step. Also registers the commands in paxos/.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdint>
#include <future>
#include <iostream>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/diagnosis/diagnose.h"
#include "common/diagnosis/election.h"
#include "common/diagnosis/shards.h"
#include "common/etcd/shard_map.h"
#include "google/protobuf/util/json_util.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/client/shard_lookup.h"
#include "services/tools/ctl/client/survey.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/diagnosis.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/table.h"
#include "services/tools/ctl/paxos/election_trace.h"
#include "services/tools/ctl/paxos/status.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::ctl {
namespace {

// Omits the endpoints that did not respond, because they would cost another timeout.
std::vector<std::string> ResponsiveEndpoints(const Session& session,
                                             const diagnosis::Evidence& evidence) {
  std::vector<std::string> endpoints = session.endpoints();
  for (const diagnosis::Observation& observation : evidence.observations) {
    if (observation.is_silent) std::erase(endpoints, observation.address);
  }
  return endpoints;
}

// A balancer with generic pools knows about backends that no cluster view covers. Returns the
// worst of `cluster_diagnosis` and those of such balancers.
cluster::v1::Diagnosis DiagnoseEndpoints(const Session& session,
                                         const diagnosis::Evidence& evidence,
                                         const cluster::v1::Diagnosis& cluster_diagnosis) {
  google::protobuf::util::JsonParseOptions options;
  options.ignore_unknown_fields = true;
  std::vector<std::future<absl::StatusOr<std::string>>> responses;
  for (const std::string& endpoint : ResponsiveEndpoints(session, evidence)) {
    responses.push_back(std::async(std::launch::async, [&session, endpoint] {
      return session.FetchHttp(endpoint, "/diagnosis");
    }));
  }
  std::vector<cluster::v1::Diagnosis> results;
  for (auto& response : responses) {
    const absl::StatusOr<std::string> json = response.get();
    cluster::v1::Diagnosis result;
    if (json.ok() && google::protobuf::util::JsonStringToMessage(*json, &result, options).ok() &&
        !result.verdict().empty()) {
      results.push_back(std::move(result));
    }
  }
  const auto is_node = [](const diagnosis::Observation& observation) {
    return observation.view != nullptr && observation.view->member_id() != 0;
  };
  if (results.size() < session.endpoints().size() ||
      std::ranges::any_of(evidence.observations, is_node))
    results.push_back(cluster_diagnosis);
  return std::ranges::max(
      results, {}, [](const auto& result) { return diagnosis::ParseSeverity(result.verdict()); });
}

// etcd responds, but has neither a cluster view nor a diagnosis.
absl::Status CheckNotEtcd(const Session& session, const diagnosis::Evidence& evidence) {
  if (std::ranges::any_of(evidence.observations,
                          [](const auto& seen) { return seen.view != nullptr; }))
    return absl::OkStatus();
  for (const std::string& endpoint : ResponsiveEndpoints(session, evidence)) {
    if (!session.FetchHttp(endpoint, "/version").value_or("").contains("etcdserver") ||
        !absl::IsUnimplemented(FetchView(session, session.Dial(endpoint)).status()) ||
        session.FetchHttp(endpoint, "/diagnosis").value_or("").contains("verdict")) {
      continue;
    }
    return absl::UnimplementedError(
        endpoint + " is etcd, but doctor examines only Synod; use 'synodctl endpoint health'");
  }
  return absl::OkStatus();
}

absl::StatusOr<cluster::v1::Diagnosis> ExamineCluster(const Session& session) {
  ASSIGN_OR_RETURN(auto evidence, Survey(&session).Run());
  RETURN_IF_ERROR(CheckNotEtcd(session, evidence));
  if (!session.shard().empty()) return diagnosis::Diagnose(evidence);
  const ShardSurvey shards = SurveyShards(session, evidence);
  const cluster::v1::View& root_view = shards.root_view;
  cluster::v1::Diagnosis result = shards.Diagnose(evidence);
  if (!shards.others.empty() || (root_view.has_restriction() && !root_view.shard_name().empty())) {
    for (const std::string& endpoint :
         BalancersWithoutCredentials(session, ResponsiveEndpoints(session, evidence))) {
      diagnosis::AddUnreadableShardMap("balancer " + endpoint, result);
    }
  }
  return DiagnoseEndpoints(session, evidence, result);
}

// A warning is not a failure by default, so that a script can wait for each step of a rolling
// upgrade.
ExitCode Doctor(const Session& session, bool is_strict) {
  const auto examination = ExamineCluster(session);
  if (!examination.ok()) return Session::Fail(examination.status());
  const cluster::v1::Diagnosis& result = *examination;
  std::cout << (session.json() ? ToJson(result) + "\n" : FormatDiagnosis(result));
  const auto tolerated = is_strict ? diagnosis::Severity::kHealthy : diagnosis::Severity::kWarning;
  return diagnosis::ParseSeverity(result.verdict()) <= tolerated ? kOk : kUnhealthy;
}

using WriteTrace = cluster::v1::TraceWriteResponse;

std::string DescribeStep(const WriteTrace::Step& step, const WriteTrace& trace) {
  if (!step.error().empty()) return step.error();
  if (step.name() == "forwarded") return absl::StrCat("to the leader, ", trace.leader());
  if (step.name() == "proposed") return absl::StrCat("in slot ", trace.slot());
  if (step.name() == "chosen") return "a majority has voted";
  if (!step.has_duration_us()) return "";
  return absl::StrCat(step.name() == "synced" ? "log sync" : "apply", " took ",
                      diagnosis::FormatStepTime(step.duration_us()));
}

void PrintWriteTrace(const WriteTrace& trace) {
  std::vector<Row> rows;
  for (const WriteTrace::Step& step : trace.steps()) {
    const std::string time =
        absl::StrCat(step.estimated() ? "~" : "", diagnosis::FormatStepTime(step.time_us()));
    rows.push_back(
        {step.has_time_us() ? time : "-", step.name(), step.member(), DescribeStep(step, trace)});
  }
  std::cout << FormatTable({"TIME", "STEP", "MEMBER", "DETAILS"}, rows);
  if (std::ranges::any_of(trace.steps(), &WriteTrace::Step::estimated)) {
    std::cout << "~ Measured on the leader, and aligned by using the network round-trip time.\n";
  }
  if (trace.error().empty())
    std::cout << "The write took " << diagnosis::FormatStepTime(trace.duration_us()) << ".\n";
}

ExitCode TraceWrite(const Session& session, absl::Duration wait) {
  using cluster::v1::Cluster;
  cluster::v1::TraceWriteRequest request;
  request.set_wait_ms(
      static_cast<uint32_t>(std::clamp<int64_t>(absl::ToInt64Milliseconds(wait), 0, UINT32_MAX)));
  const auto trace = Call<Cluster>(session, session.Connect(), &Cluster::Stub::TraceWrite, request);
  const ExitCode code = PrintResponse(session, trace, PrintWriteTrace);
  if (code != kOk || trace->error().empty()) return code;
  return Session::Fail(absl::UnavailableError(
      absl::StrCat("the write failed after ", diagnosis::FormatStepTime(trace->duration_us()), ": ",
                   trace->error())));
}

void AddTraceCommand(CLI::App& paxos, Action& action) {
  auto* command = paxos.add_subcommand(
      "trace", "Prints the steps of one write that changes no key, or of the last election");
  auto wait = std::make_shared<absl::Duration>(absl::Seconds(2));
  AddDurationFlag(*command, "--wait", *wait,
                  "Time to wait for late votes (up to 10s or half of --command-timeout), or for "
                  "an election in progress");
  const auto is_election = std::make_shared<bool>(false);
  command->add_flag("--election", *is_election,
                    "Write nothing, and show the last election: the ballot, each promise and the "
                    "recovered slots");
  SetAction(command, action, [wait, is_election](const Session& session) {
    return *is_election ? TraceElection(session, *wait) : TraceWrite(session, *wait);
  });
}

}  // namespace

void AddNodeCommands(CLI::App& app, Action& action) {
  auto* paxos = app.add_subcommand("paxos", "Inspects the consensus state")->require_subcommand(1);
  paxos->add_subcommand("status", "Prints the role, ballot and log position of every member")
      ->callback([&action] { action = PaxosStatus; });
  AddTraceCommand(*paxos, action);
  auto* doctor = app.add_subcommand("doctor", "Checks all members for problems and suggests fixes");
  const auto is_strict = std::make_shared<bool>(false);
  doctor->add_flag("--strict", *is_strict, "Exit with code 5 for warnings too");
  SetAction(doctor, action,
            [is_strict](const Session& session) { return Doctor(session, *is_strict); });
}

}  // namespace synod::ctl
