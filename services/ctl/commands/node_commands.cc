// The "paxos status" and "doctor" commands, which report each node's view of the cluster.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/diagnosis/diagnose.h"
#include "services/ctl/client/survey.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/output/diagnosis.h"
#include "services/ctl/output/json.h"
#include "services/ctl/output/table.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::ctl {
namespace {

std::string LeaderName(const cluster::v1::View& view) {
  for (const auto& member : view.members()) {
    if (member.id() == view.leader_id()) return member.name();
  }
  if (view.leader_id() == view.member_id()) return view.name();
  return view.leader_id() == 0 ? "unknown" : absl::StrCat(absl::Hex(view.leader_id()));
}

std::string ConsensusRole(const cluster::v1::View& view) {
  if (view.leading()) return "leader";
  bool is_learner = view.restriction().non_voting();
  for (const auto& member : view.members()) {
    if (member.id() == view.member_id()) is_learner = member.non_voting();
  }
  return is_learner ? "learner" : "follower";
}

std::string DescribeBuild(const cluster::v1::View& view) {
  if (view.release().empty()) return "unknown";
  return absl::StrCat(view.release(), " (", view.commit(), ")");
}

ExitCode PaxosStatus(const Session& session) {
  std::vector<Row> rows;
  absl::Status last_error;
  for (const std::string& endpoint : session.endpoints()) {
    const auto view = FetchView(session, session.ConnectTo(endpoint));
    if (!view.ok()) {
      Session::FailEndpoint("get the status of", endpoint, view.status());
      last_error = view.status();
      continue;
    }
    if (session.json()) {
      std::cout << ToJson(*view) << "\n";
      continue;
    }
    rows.push_back({view->name(), endpoint, ConsensusRole(*view), LeaderName(*view),
                    absl::StrCat(view->leader_ballot().round()), absl::StrCat(view->chosen_slot()),
                    absl::StrCat(view->applied_slot()), absl::StrCat(view->revision()),
                    absl::StrCat(view->quorum_contact_age_ms(), " ms"), DescribeBuild(*view)});
  }
  if (!rows.empty()) {
    std::cout << FormatTable({"NODE", "ENDPOINT", "ROLE", "LEADER", "BALLOT", "CHOSEN", "APPLIED",
                              "REVISION", "LAST QUORUM CONTACT", "RELEASE"},
                             rows);
  }
  return ExitCodeOf(last_error);
}

// A warning is not a failure by default, so that a script can wait for each step of a rolling
// upgrade.
ExitCode Doctor(const Session& session, bool is_strict) {
  const absl::StatusOr<diagnosis::Evidence> evidence = Survey(&session).Run();
  if (!evidence.ok()) return Session::Fail(evidence.status());
  const cluster::v1::Diagnosis result = diagnosis::Diagnose(*evidence);
  std::cout << (session.json() ? ToJson(result) + "\n" : FormatDiagnosis(result));
  const auto tolerated = is_strict ? diagnosis::Severity::kHealthy : diagnosis::Severity::kWarning;
  return diagnosis::ParseSeverity(result.verdict()) <= tolerated ? kOk : kUnhealthy;
}

}  // namespace

void AddNodeCommands(CLI::App& app, Action& action) {
  auto* paxos = app.add_subcommand("paxos", "Inspects the consensus state")->require_subcommand(1);
  paxos->add_subcommand("status", "Prints the role, ballot and log position of each endpoint")
      ->callback([&action] { action = PaxosStatus; });
  AddTraceCommand(*paxos, action);
  auto* doctor = app.add_subcommand("doctor", "Checks all members for problems and suggests fixes");
  const auto is_strict = std::make_shared<bool>(false);
  doctor->add_flag("--strict", *is_strict, "Exit with code 5 for warnings too");
  SetAction(doctor, action,
            [is_strict](const Session& session) { return Doctor(session, *is_strict); });
}

}  // namespace synod::ctl
