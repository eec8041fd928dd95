// The commands `member list`, `endpoint status`, `endpoint health` and `endpoint hashkv`. The
// output matches etcdctl.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <iostream>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "common/base/status_macros.h"
#include "etcd/cluster.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/client/shard_lookup.h"
#include "services/tools/ctl/client/survey.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"
#include "services/tools/ctl/output/table.h"

namespace synod::ctl {
namespace {

using etcdserverpb::Cluster;
using etcdserverpb::KV;
using etcdserverpb::Maintenance;

std::string FormatBool(bool value) {
  return value ? "true" : "false";
}

void PrintRows(const Session& session, const Row& header, const std::vector<Row>& rows) {
  if (session.output_format() == "table") {
    std::cout << FormatTable(header, rows);
    return;
  }
  for (const Row& row : rows) std::cout << absl::StrJoin(row, ", ") << "\n";
}

ExitCode MemberList(const Session& session, bool linearizable) {
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(linearizable);
  const auto print = [&session](const etcdserverpb::MemberListResponse& response) {
    std::vector<Row> rows;
    for (const auto& member : response.members()) {
      rows.push_back({absl::StrFormat("%x", member.id()),
                      member.name().empty() ? "unstarted" : "started", member.name(),
                      absl::StrJoin(member.peerurls(), ","),
                      absl::StrJoin(member.clienturls(), ","), FormatBool(member.islearner())});
    }
    PrintRows(session, {"ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"}, rows);
  };
  return CallAndPrint<Cluster>(session.NamingShard(), &Cluster::Stub::MemberList, request, print);
}

// Calls `method` on each endpoint and prints one row per endpoint. In JSON output, `name` is used
// as the key of each response, as in etcdctl. Returns the exit code of the last failure, if any.
template <class Request, class Response, class MakeRow>
ExitCode CallEachEndpoint(const Session& session, absl::string_view name,
                          UnaryMethod<Maintenance, Request, Response> method,
                          const Request& request, const Row& header, MakeRow make_row) {
  std::vector<Row> rows;
  std::vector<std::string> json_objects;
  absl::Status last_error;
  for (const std::string& endpoint : session.endpoints()) {
    const absl::StatusOr<Response> response = WithProgress("Waiting for " + endpoint, [&] {
      return Call<Maintenance>(session, session.ConnectTo(endpoint), method, request);
    });
    if (!response.ok()) {
      Session::FailEndpoint("get the " + absl::AsciiStrToLower(name) + " of", endpoint,
                            response.status());
      last_error = response.status();
      continue;
    }
    // A host:port string needs no JSON escaping.
    json_objects.push_back(
        absl::StrCat("{\"Endpoint\":\"", endpoint, "\",\"", name, "\":", ToJson(*response), "}"));
    rows.push_back(make_row(endpoint, *response));
  }
  if (session.json()) {
    std::cout << "[" << absl::StrJoin(json_objects, ",") << "]\n";
  } else {
    PrintRows(session, header, rows);
  }
  return ExitCodeOf(last_error);
}

Row StatusRow(const std::string& endpoint, const etcdserverpb::StatusResponse& status) {
  const int64_t unused_percent =
      100 - 100 * status.dbsizeinuse() / std::max<int64_t>(status.dbsize(), 1);
  return {endpoint,
          absl::StrFormat("%x", status.header().member_id()),
          status.version(),
          status.storageversion(),
          FormatBytes(status.dbsize()),
          FormatBytes(status.dbsizeinuse()),
          absl::StrCat(unused_percent, "%"),
          FormatBytes(status.dbsizequota()),
          FormatBool(status.leader() == status.header().member_id()),
          FormatBool(status.islearner()),
          absl::StrCat(status.raftterm()),
          absl::StrCat(status.raftindex()),
          absl::StrCat(status.raftappliedindex()),
          absl::StrJoin(status.errors(), ", "),
          status.downgradeinfo().targetversion(),
          FormatBool(status.downgradeinfo().enabled())};
}

ExitCode EndpointStatus(const Session& session) {
  return CallEachEndpoint(
      session, "Status", &Maintenance::Stub::Status, etcdserverpb::StatusRequest(),
      {"ENDPOINT", "ID", "VERSION", "STORAGE VERSION", "DB SIZE", "IN USE", "PERCENTAGE NOT IN USE",
       "QUOTA", "IS LEADER", "IS LEARNER", "RAFT TERM", "RAFT INDEX", "RAFT APPLIED INDEX",
       "ERRORS", "DOWNGRADE TARGET VERSION", "DOWNGRADE ENABLED"},
      StatusRow);
}

// Reads a key, as etcdctl does. Reads the member list instead if another shard may own that key.
absl::Status ReadLinearizably(const Session& session,
                              const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel) {
  if (session.shard().empty()) {
    etcdserverpb::RangeRequest request;
    request.set_key("health");
    absl::Status status = Call<KV>(session, channel, &KV::Stub::Range, request).status();
    if (!absl::IsFailedPrecondition(status)) return status;
    const auto view = FetchView(session, channel);
    if (!view.ok() || view->shard_name().empty()) return status;
  }
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(true);
  return Call<Cluster>(session, channel, &Cluster::Stub::MemberList, request).status();
}

// Verifies that `endpoint` can reach a quorum and, like etcdctl, that no alarm is active.
absl::Status CheckEndpointHealth(const Session& session, const std::string& endpoint) {
  const auto channel = session.ConnectTo(endpoint);
  const absl::Status status = ReadLinearizably(session, channel);
  // A permission error also proves that the endpoint reached a quorum.
  if (!absl::IsPermissionDenied(status)) RETURN_IF_ERROR(status);
  ASSIGN_OR_RETURN(const auto response,
                   Call<Maintenance>(session, channel, &Maintenance::Stub::Alarm, {}));
  std::string names;
  for (const auto& alarm : response.alarms())
    names += " " + etcdserverpb::AlarmType_Name(alarm.alarm());
  // A stopped shard still lists its members.
  if (const auto view = FetchView(session, channel); view.ok() && view->has_shard_stop())
    names += " STOPPED";
  return names.empty() ? absl::OkStatus() : absl::UnavailableError("Active Alarm(s):" + names);
}

ExitCode EndpointHealth(const Session& session) {
  std::vector<Row> rows;
  Json json_objects = Json::array();
  bool all_healthy = true;
  for (const std::string& endpoint : session.endpoints()) {
    const auto start_time = std::chrono::steady_clock::now();
    const absl::Status status = CheckEndpointHealth(session, endpoint);
    const std::string elapsed =
        absl::FormatDuration(absl::FromChrono(std::chrono::steady_clock::now() - start_time));
    all_healthy = all_healthy && status.ok();
    const std::string error(status.message());
    rows.push_back({endpoint, FormatBool(status.ok()), elapsed, error});
    json_objects.push_back({{"endpoint", endpoint}, {"health", status.ok()}, {"took", elapsed}});
    if (!status.ok()) json_objects.back()["error"] = error;
  }
  if (session.json()) {
    PrintJson(json_objects);
  } else if (session.output_format() == "table") {
    std::cout << FormatTable({"ENDPOINT", "HEALTH", "TOOK", "ERROR"}, rows);
  } else {
    for (const Row& row : rows) {
      const bool ok = row[3].empty();
      (ok ? std::cout : std::cerr)
          << row[0]
          << (ok ? " is healthy: successfully committed proposal: took = " + row[2]
                 : " is unhealthy: failed to commit proposal: " + row[3])
          << "\n";
    }
  }
  if (all_healthy) return kOk;
  Session::Fail(absl::UnavailableError("unhealthy cluster"));
  return kUnhealthy;
}

ExitCode EndpointHashKv(const Session& session, int64_t revision) {
  etcdserverpb::HashKVRequest request;
  request.set_revision(revision);
  return CallEachEndpoint(
      session, "HashKV", &Maintenance::Stub::HashKV, request, {"ENDPOINT", "HASH", "HASH REVISION"},
      [](const std::string& endpoint, const etcdserverpb::HashKVResponse& hash) {
        return Row{endpoint, absl::StrCat(hash.hash()), absl::StrCat(hash.hash_revision())};
      });
}

// The client URLs that --cluster stands for, and the reasons why there may be more members.
struct MemberEndpoints {
  std::vector<std::string> urls;
  std::vector<absl::Status> gaps;
};

// Fails only if not even a possibly outdated list is available, so that an operator can inspect the
// members during an outage.
absl::StatusOr<MemberEndpoints> ListMemberEndpoints(const Session& session) {
  ASSIGN_OR_RETURN(const auto channel, session.Connect());
  const auto list_members = [&](bool linearizable) {
    etcdserverpb::MemberListRequest request;
    request.set_linearizable(linearizable);
    return Call<Cluster>(session.NamingShard(), channel, &Cluster::Stub::MemberList, request);
  };
  MemberEndpoints found;
  auto list = list_members(/*linearizable=*/true);
  if (!list.ok()) {
    found.gaps.emplace_back(list.status().code(), absl::StrCat("the member list may be outdated: ",
                                                               list.status().message()));
    list = list_members(/*linearizable=*/false);
  }
  RETURN_IF_ERROR(list.status());

  for (const etcdserverpb::Member& member : list->members()) {
    found.urls.append_range(member.clienturls());
    if (!member.clienturls().empty()) continue;
    found.gaps.push_back(absl::FailedPreconditionError(absl::StrFormat(
        "skipped member %x, whose client URLs are unknown; run 'synodctl doctor'", member.id())));
  }
  return found;
}

void AddEndpointsOfOtherShards(const Session& session, MemberEndpoints& all) {
  const auto view = FetchFullestView(session, session.Connect());
  if (absl::IsUnimplemented(view.status())) return;  // The server is etcd.
  if (const absl::Status status = view.ok() ? CheckListsAllShards(*view) : view.status();
      !status.ok())
    return all.gaps.push_back(status);

  for (const std::string& name : OtherShards(*view)) {
    const absl::StatusOr<Session> shard = SelectShard(session, name);
    const auto found = shard.ok() ? ListMemberEndpoints(*shard) : shard.status();
    if (!found.ok()) {
      all.gaps.push_back(AboutShard(name, found.status()));
      continue;
    }
    // etcdctl's output has no column for this, and hashes are comparable only within a shard.
    std::cerr << "Note: shard " << name << " is " << absl::StrJoin(found->urls, ", ") << "\n";
    all.urls.append_range(found->urls);
    for (const absl::Status& gap : found->gaps) all.gaps.push_back(AboutShard(name, gap));
  }
}

ExitCode RunOnAllMembers(const Session& session, const Action& action) {
  absl::StatusOr<MemberEndpoints> members = ListMemberEndpoints(session);
  if (!members.ok()) return Session::Fail(members.status());
  if (session.shard().empty()) AddEndpointsOfOtherShards(session, *members);

  ExitCode code = action(session.ForShard(session.shard(), members->urls));
  for (const absl::Status& gap : members->gaps) {
    const ExitCode gap_code = Session::Fail(gap);
    if (code == kOk) code = gap_code;
  }
  return code;
}

}  // namespace

std::function<Action(Action)> AddClusterFlag(CLI::App& command) {
  const CLI::Option* flag =
      command.add_flag("--cluster")
          ->description("Use the endpoints of all members, in all shards unless --shard is set");
  return [flag](Action action) -> Action {
    if (!flag->as<bool>()) return action;
    return [action](const Session& session) { return RunOnAllMembers(session, action); };
  };
}

void AddClusterCommands(CLI::App& app, Action& action) {
  auto* member = app.add_subcommand("member", "Manages cluster membership")->require_subcommand(1);
  auto* list = member->add_subcommand("list", "Lists all members of the cluster");
  const CLI::Option* consistency =
      list->add_option("--consistency")
          ->description("Linearizable (l) or serializable (s); serializable needs no quorum")
          ->check(CLI::IsMember({"l", "s"}));
  SetAction(list, action, [consistency](const Session& session) {
    return MemberList(session, consistency->as<std::string>() != "s");
  });
  AddMemberCommands(app, *member, action);
  auto* endpoint =
      app.add_subcommand("endpoint", "Reports the status, health or hash of each endpoint")
          ->require_subcommand(1);
  const auto with_cluster_flag = AddClusterFlag(*endpoint);
  endpoint
      ->add_subcommand("status",
                       "Prints the version, database size, role and log position of each endpoint")
      ->callback([with_cluster_flag, &action] { action = with_cluster_flag(EndpointStatus); });
  endpoint->add_subcommand("health", "Checks the health of each endpoint with a linearizable read")
      ->callback([with_cluster_flag, &action] { action = with_cluster_flag(EndpointHealth); });
  auto* hashkv = endpoint->add_subcommand("hashkv", "Prints the KV history hash of each endpoint");
  const auto revision = std::make_shared<int64_t>(0);
  hashkv->add_option("--rev", *revision, "Maximum revision to hash (default: latest revision)");
  hashkv->callback([with_cluster_flag, revision, &action] {
    action = with_cluster_flag(
        [revision](const Session& session) { return EndpointHashKv(session, *revision); });
  });
}

}  // namespace synod::ctl
