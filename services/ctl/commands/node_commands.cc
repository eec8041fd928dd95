// The "paxos status" and "doctor" commands, which report each node's view of the cluster.
#include <CLI/CLI.hpp>
#include <cstdint>
#include <iostream>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/strings/strip.h"
#include "absl/time/clock.h"
#include "common/tls/certificates.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/ctl/client/cluster_view.h"
#include "services/ctl/client/unary_call.h"
#include "services/ctl/commands/commands.h"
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
      std::cerr << endpoint << ": " << view.status().message() << "\n";
      last_error = view.status();
      continue;
    }
    if (session.json()) {
      std::cout << ToJson(*view) << "\n";
      continue;
    }
    rows.push_back({view->name(), endpoint, view->leading() ? "leader" : "follower",
                    LeaderName(*view), absl::StrCat(view->leader_ballot().round()),
                    absl::StrCat(view->chosen_slot()), absl::StrCat(view->applied_slot()),
                    absl::StrCat(view->revision()),
                    absl::StrCat(view->quorum_contact_age_ms(), " ms"), DescribeBuild(*view)});
  }
  if (!rows.empty()) {
    std::cout << FormatTable({"NODE", "ENDPOINT", "ROLE", "LEADER", "BALLOT", "CHOSEN", "APPLIED",
                              "REVISION", "LAST QUORUM CONTACT", "RELEASE"},
                             rows);
  }
  return ExitCodeOf(last_error);
}

constexpr uint64_t kMaxQuorumContactAgeMs = 3000;
constexpr uint64_t kMaxLagSlots = 1000;

// Returns an address that reaches `member` directly. The addresses in --endpoints are unsuitable,
// because they may belong to a balancer. Returns an empty string if the member has not published
// its client URLs.
std::string EndpointOf(const cluster::v1::Member& member) {
  if (member.client_urls_size() == 0) return "";
  return std::string(absl::StripPrefix(member.client_urls(0), "http://"));
}

// Implements the doctor command. First checks each endpoint and asks it for the member list. Then
// checks each member. Prints each problem with a suggested fix.
class ClusterDoctor {
 public:
  explicit ClusterDoctor(const Session& session) : session_(session) {}

  ExitCode Run() {
    for (const std::string& endpoint : session_.endpoints()) {
      const auto view = CheckEndpoint(endpoint);
      if (view.ok()) {
        RecordCluster(endpoint, *view);
        view->has_restriction() ? ReportMemberListUnavailable(endpoint, *view)
                                : RecordMembers(*view);
        continue;
      }
      reported_endpoints_.insert(endpoint);
      ReportProblem(absl::StrCat(endpoint, " is unreachable (", view.status().message(),
                                 "); start the node or fix --endpoints"));
    }
    for (const auto& [key, member] : members_) CheckMember(key.second, member);
    CheckConsistency();
    for (const auto& [endpoint, view] : views_) {
      if (CheckAlarms(endpoint)) break;  // Alarms are cluster-wide, so one response is enough.
    }
    if (members_.empty() && healthy_) {
      ReportProblem("no endpoint returned a member list; set --endpoints to running nodes");
    }
    if (!healthy_) return kUnhealthy;
    std::cout << "healthy: " << views_.size() << " of " << members_.size()
              << " members are reachable and in sync\n";
    return kOk;
  }

 private:
  void ReportProblem(const std::string& text) {
    healthy_ = false;
    std::cout << "problem: " << text << "\n";
  }

  // Returns the endpoint's view. On the first call for an endpoint, also reports expired or
  // expiring certificates. If the TLS connection fails, the error includes the reason, such as an
  // expired certificate.
  absl::StatusOr<cluster::v1::View> CheckEndpoint(const std::string& endpoint) {
    auto view = FetchView(session_, session_.ConnectTo(endpoint));
    if (!view.ok() && !absl::StartsWith(endpoint, "https://")) return view;
    if (!certificate_checked_endpoints_.insert(endpoint).second) return view;
    const absl::StatusOr<std::string> body = session_.FetchHttp(endpoint, "/certificates");
    if (!body.ok()) return view.ok() ? view : body.status();
    const absl::Time now = absl::Now();
    for (const CertificateExpiry& expiry : ParseExpiries(*body)) {
      const std::string text = absl::StrCat(endpoint, ": ", expiry.Describe(now));
      const CertificateExpiry::State state = expiry.StateAt(now);
      if (state == CertificateExpiry::State::kExpired) ReportProblem(text);
      if (state == CertificateExpiry::State::kExpiresSoon) std::cout << "warning: " << text << "\n";
    }
    return view;
  }

  struct Member {
    std::string name;
    std::string endpoint;
  };

  void ReportMemberListUnavailable(const std::string& endpoint, const cluster::v1::View& view) {
    reported_endpoints_.insert(endpoint);
    ReportProblem(absl::StrCat(
        view.name(), " (", endpoint, ") ",
        view.restriction().starting()
            ? "has not caught up with a quorum since it started and rejects all requests; check "
              "that a majority of the members are running and that their peer ports are reachable"
            : "requires authentication to list its members; pass --user"));
  }

  void RecordCluster(const std::string& endpoint, const cluster::v1::View& view) {
    if (view.cluster_uuid().empty()) return;
    clusters_[view.cluster_uuid()].insert(absl::StrCat(view.name(), " (", endpoint, ")"));
  }

  // Merges the members in `view` into `members_`, filling in missing names and endpoints.
  void RecordMembers(const cluster::v1::View& view) {
    for (const auto& listed_member : view.members()) {
      Member& member = members_[{view.cluster_uuid(), listed_member.id()}];
      if (member.name.empty()) member.name = listed_member.name();
      if (member.endpoint.empty()) member.endpoint = EndpointOf(listed_member);
    }
  }

  void CheckMember(uint64_t id, const Member& member) {
    const std::string& endpoint = member.endpoint;
    if (reported_endpoints_.contains(endpoint)) return;
    if (endpoint.empty()) {
      const std::string name =
          member.name.empty() ? absl::StrCat("member ", absl::Hex(id)) : member.name;
      ReportProblem(
          absl::StrCat(name, " has not published its client URLs and is probably down; start it"));
      return;
    }
    const auto view = CheckEndpoint(endpoint);
    if (!view.ok()) {
      ReportProblem(
          absl::StrCat("member at ", endpoint, " is unreachable (", view.status().message(),
                       "); restart it so that another failure does not cause a loss of quorum"));
      return;
    }
    RecordCluster(endpoint, *view);
    if (view->has_restriction()) return ReportMemberListUnavailable(endpoint, *view);
    if (!views_.try_emplace(endpoint, *view).second) return;
    const std::string label = absl::StrCat(view->name(), " (", endpoint, ")");
    if (view->cluster_uuid().empty()) {
      ReportProblem(absl::StrCat(label,
                                 " has no cluster UUID yet; a new cluster starts once all members ",
                                 "in --initial-cluster are running"));
    }
    if (view->leader_id() == 0) {
      ReportProblem(absl::StrCat(
          label, " has no leader; check that a majority of the members are running and that ",
          "their peer ports are reachable"));
    } else if (view->quorum_contact_age_ms() > kMaxQuorumContactAgeMs) {
      ReportProblem(absl::StrCat(label, " has had no contact with a quorum for ",
                                 view->quorum_contact_age_ms(),
                                 " ms; check its network and the other members"));
    }
    if (view->chosen_slot() > view->applied_slot() + kMaxLagSlots) {
      ReportProblem(absl::StrCat(label, " has an apply backlog of ",
                                 view->chosen_slot() - view->applied_slot(),
                                 " slots; its disk or CPU is too slow for the load"));
    }
  }

  // Reports nodes that belong to different clusters and members that lag far behind.
  void CheckConsistency() {
    uint64_t max_chosen_slot = 0;
    for (const auto& [endpoint, view] : views_) {
      max_chosen_slot = std::max(max_chosen_slot, view.chosen_slot());
    }
    if (clusters_.size() > 1) {
      std::string text = "the nodes belong to different clusters (split brain): ";
      for (const auto& [uuid, nodes] : clusters_) {
        absl::StrAppend(&text, "cluster ", uuid, " has ", absl::StrJoin(nodes, ", "), "; ");
      }
      ReportProblem(text + "fix --endpoints or stop the nodes of the unintended cluster");
      return;
    }
    for (const auto& [endpoint, view] : views_) {
      if (max_chosen_slot <= view.chosen_slot() + kMaxLagSlots) continue;
      ReportProblem(absl::StrCat(view.name(), " (", endpoint, ") is ",
                                 max_chosen_slot - view.chosen_slot(),
                                 " slots behind; check its log output if it does not catch up"));
    }
  }

  // Reports the active alarms. Returns false if the request fails, for example because there is no
  // quorum.
  bool CheckAlarms(const std::string& endpoint) {
    using etcdserverpb::Maintenance;
    const auto response =
        Call<Maintenance>(session_, session_.ConnectTo(endpoint), &Maintenance::Stub::Alarm, {});
    if (!response.ok()) return false;
    for (const auto& alarm : response->alarms()) {
      const bool is_nospace_alarm = alarm.alarm() == etcdserverpb::NOSPACE;
      ReportProblem(absl::StrFormat(
          "member %x raised the alarm %s: %s", alarm.memberid(),
          etcdserverpb::AlarmType_Name(alarm.alarm()),
          is_nospace_alarm ? "puts are rejected; free up space, then run 'alarm disarm'"
                           : "writes are rejected; repair the member, then run 'alarm disarm'"));
    }
    return true;
  }

  const Session& session_;
  std::map<std::pair<std::string, uint64_t>, Member> members_;  // Key: (cluster UUID, member ID).
  std::map<std::string, std::set<std::string>> clusters_;       // Node names by cluster UUID.
  std::map<std::string, cluster::v1::View> views_;              // Keyed by endpoint.
  std::set<std::string> reported_endpoints_;  // Endpoints already reported as unusable.
  std::set<std::string> certificate_checked_endpoints_;
  bool healthy_ = true;
};

}  // namespace

void AddNodeCommands(CLI::App& app, Action& action) {
  auto* paxos = app.add_subcommand("paxos", "Inspects the consensus state")->require_subcommand(1);
  paxos->add_subcommand("status", "Prints the role, ballot and log position of each endpoint")
      ->callback([&action] { action = PaxosStatus; });
  app.add_subcommand("doctor", "Checks all members for problems and suggests fixes")
      ->callback([&action] {
        action = [](const Session& session) { return ClusterDoctor(session).Run(); };
      });
}

}  // namespace synod::ctl
