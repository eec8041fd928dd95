#include "services/tools/ctl/paxos/status.h"

#include <algorithm>
#include <iostream>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/diagnosis/roster.h"
#include "services/tools/ctl/client/shard_lookup.h"
#include "services/tools/ctl/client/survey.h"
#include "services/tools/ctl/output/diagnosis.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/table.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

struct MemberStatus {
  std::string shard;
  std::string cluster_uuid;
  std::string name;
  std::string endpoint;
  std::string role;
  std::optional<cluster::v1::View> view;  // Unset if the member did not respond.
};

std::string LeaderName(const cluster::v1::View& view) {
  for (const auto& member : view.members()) {
    if (member.id() == view.leader_id() && !member.name().empty()) return member.name();
  }
  if (view.leader_id() == view.member_id()) return view.name();
  return view.leader_id() == 0 ? "unknown" : absl::StrCat(absl::Hex(view.leader_id()));
}

std::string DescribeBuild(const cluster::v1::View& view) {
  if (view.release().empty()) return "unknown";
  return absl::StrCat(view.release(), " (", view.commit(), ")");
}

// Appends the members of the cluster `uuid`. The nodes of another cluster must be left out, because
// two clusters can have the same member IDs.
void AddClusterMembers(diagnosis::Evidence evidence, const std::string& uuid,
                       std::vector<MemberStatus>& members) {
  std::erase_if(evidence.observations, [&](const diagnosis::Observation& observation) {
    const cluster::v1::View* const view = observation.current_view();
    return view != nullptr && !view->cluster_uuid().empty() && view->cluster_uuid() != uuid;
  });
  const auto responder =
      std::ranges::find_if(evidence.observations, &diagnosis::Observation::current_view);
  const std::string shard = ShardOf(*responder->view);
  const auto add = [&](const std::string& name, const char* role,
                       const diagnosis::Observation* observation) {
    members.push_back({shard, uuid, name, observation ? observation->address : "-", role, {}});
    if (observation && observation->current_view()) members.back().view = *observation->view;
  };

  const diagnosis::Roster roster = diagnosis::BuildRoster(evidence);
  for (const diagnosis::RosterEntry& entry : roster.members)
    add(entry.name, DisplayRole(entry), entry.observation);
  for (const diagnosis::Observation* observation : roster.unused) {
    if (observation->current_view()) add(observation->view->name(), "non-member", observation);
  }
}

void AddMembers(const diagnosis::Evidence& evidence, std::vector<MemberStatus>& members) {
  std::set<std::string> uuids;
  for (const diagnosis::Observation& observation : evidence.observations) {
    if (const auto* view = observation.current_view()) uuids.insert(view->cluster_uuid());
  }
  if (uuids.size() > 1) uuids.erase("");  // A node that is joining does not know its UUID yet.
  for (const std::string& uuid : uuids) AddClusterMembers(evidence, uuid, members);
}

std::vector<MemberStatus> ListMembers(const diagnosis::Evidence& root, const ShardSurvey& shards) {
  std::vector<MemberStatus> members;
  AddMembers(root, members);
  for (const auto& [name, shard] : shards.others) {
    const size_t count = members.size();
    if (shard.ok()) AddMembers(*shard, members);
    if (members.size() == count) members.push_back({name, "", "-", "-", "unreachable", {}});
  }
  return members;
}

void PrintMemberTable(const std::vector<MemberStatus>& members) {
  bool has_shards = false;
  bool has_rival_clusters = false;
  for (const MemberStatus& a : members) {
    for (const MemberStatus& b : members) {
      has_shards |= a.shard != b.shard;
      has_rival_clusters |= a.shard == b.shard && a.cluster_uuid != b.cluster_uuid;
    }
  }
  const auto with_cluster = [&](const std::string& shard, const std::string& uuid, Row row) {
    if (has_rival_clusters) row.insert(row.begin(), uuid);
    if (has_shards) row.insert(row.begin(), shard);
    for (std::string& cell : row) cell = ToSingleLine(cell);
    return row;
  };

  const Row header = {"NODE",    "ENDPOINT", "ROLE",
                      "LEADER",  "BALLOT",   "CHOSEN",
                      "APPLIED", "REVISION", "LAST QUORUM CONTACT",
                      "RELEASE"};
  std::vector<Row> rows;
  for (const MemberStatus& member : members) {
    Row row = {member.name, member.endpoint, member.role};
    if (const auto& view = member.view) {
      row.insert(row.end(),
                 {LeaderName(*view), absl::StrCat(view->leader_ballot().round()),
                  absl::StrCat(view->chosen_slot()), absl::StrCat(view->applied_slot()),
                  view->has_restriction() ? "-" : absl::StrCat(view->revision()),
                  absl::StrCat(view->quorum_contact_age_ms(), " ms"), DescribeBuild(*view)});
    }
    row.resize(header.size(), "-");
    rows.push_back(with_cluster(member.shard, member.cluster_uuid, std::move(row)));
  }
  if (!rows.empty()) std::cout << FormatTable(with_cluster("SHARD", "CLUSTER", header), rows);
}

Json MembersToJson(const std::vector<MemberStatus>& members) {
  Json list = Json::array();
  for (const MemberStatus& member : members) {
    Json item = {{"name", member.name},
                 {"role", member.role},
                 {"shard", member.shard},
                 {"cluster_uuid", member.cluster_uuid}};
    if (const auto& view = member.view) {
      item["leader"] = LeaderName(*view);
      item["ballot"] = view->leader_ballot().round();
      item["chosen_slot"] = view->chosen_slot();
      item["applied_slot"] = view->applied_slot();
      if (!view->has_restriction()) item["revision"] = view->revision();
      item["quorum_contact_age_ms"] = view->quorum_contact_age_ms();
      item["release"] = view->release();
    }
    list.push_back(std::move(item));
  }
  return list;
}

}  // namespace

ExitCode PaxosStatus(const Session& session) {
  const absl::StatusOr<diagnosis::Evidence> evidence = Survey(&session).Run();
  if (!evidence.ok()) return Session::Fail(evidence.status());
  diagnosis::Evidence root = *evidence;
  const ShardSurvey shards = session.shard().empty() ? SurveyShards(session, root) : ShardSurvey();
  const std::vector<MemberStatus> members = ListMembers(root, shards);

  ExitCode code = kOk;
  for (const std::string& endpoint : session.endpoints()) {
    const auto observation =
        std::ranges::find(evidence->observations, endpoint, &diagnosis::Observation::address);
    if (observation->current_view() == nullptr) {
      code = Session::FailEndpoint("get the status of", endpoint,
                                   absl::UnavailableError(observation->reason));
    } else if (session.json()) {
      // Scripts rely on one view per endpoint, so the other members become a field of each view.
      cluster::v1::View view = *observation->view;
      view.clear_elections();
      Json json = Json::parse(ToJson(view));
      json["member_status"] = MembersToJson(members);
      PrintJson(json);
    }
  }
  if (!session.json()) PrintMemberTable(members);
  const absl::Status completeness = shards.CheckComplete(root);
  return code != kOk || completeness.ok() ? code : Session::Fail(completeness);
}

}  // namespace synod::ctl
