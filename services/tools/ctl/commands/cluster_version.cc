// The `cluster-version` command, which shows the progress of a rolling upgrade and finalizes it.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <iostream>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/tools/ctl/client/survey.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/table.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::ctl {
namespace {

absl::StatusOr<cluster::v1::View> FetchViewWithVersions(const Session& session) {
  ASSIGN_OR_RETURN(auto view, FetchView(session, session.Connect()));
  RETURN_IF_ERROR(CheckUnrestricted(view));
  return view;
}

std::string DescribeSupportedVersions(const cluster::v1::Member& member) {
  if (member.max_cluster_version() == 0) return "unknown (unreachable)";
  if (member.min_cluster_version() == member.max_cluster_version()) {
    return absl::StrCat(member.max_cluster_version());
  }
  return absl::StrCat(member.min_cluster_version(), " to ", member.max_cluster_version());
}

void PrintClusterVersion(const cluster::v1::View& view) {
  std::vector<Row> rows;
  for (const cluster::v1::Member& member : view.members()) {
    rows.push_back({member.name().empty() ? absl::StrCat(absl::Hex(member.id())) : member.name(),
                    DescribeSupportedVersions(member)});
  }
  std::sort(rows.begin(), rows.end());
  std::cout << "Cluster version: " << view.cluster_version() << "\n"
            << FormatTable({"MEMBER", "SUPPORTED VERSIONS"}, rows);
}

ExitCode ShowClusterVersion(const Session& session) {
  const absl::StatusOr<cluster::v1::View> view = FetchViewWithVersions(session);
  if (const ExitCode code = PrintResponse(session, view, PrintClusterVersion); code != kOk)
    return code;

  if (view->leader_id() == 0)
    return Session::Fail(
        absl::UnavailableError("there is no leader, so the version may be outdated"));
  if (std::ranges::count(view->members(), 0, &cluster::v1::Member::max_cluster_version) == 0)
    return kOk;
  return Session::Fail(
      absl::UnavailableError("not all members are reachable; run 'synodctl doctor'"));
}

ExitCode FinalizeUpgrade(const Session& session) {
  using cluster::v1::Cluster;
  const auto response = Call<Cluster>(session, session.Connect(), &Cluster::Stub::FinalizeUpgrade,
                                      cluster::v1::FinalizeUpgradeRequest());
  return PrintResponse(session, response, [](const cluster::v1::FinalizeUpgradeResponse& result) {
    std::cout << "Cluster version: " << result.cluster_version() << "\n";
  });
}

}  // namespace

void AddClusterVersionCommand(CLI::App& app, Action& action) {
  auto* command = app.add_subcommand(
      "cluster-version", "Shows the cluster version and the versions that each member supports");
  const auto* finalize = command->add_subcommand(
      "finalize", "Raises the cluster version after an upgrade, which rules out a rollback");
  command->callback(
      [&action, finalize] { action = finalize->parsed() ? FinalizeUpgrade : ShowClusterVersion; });
}

}  // namespace synod::ctl
