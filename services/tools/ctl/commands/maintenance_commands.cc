// The `alarm list`, `alarm disarm` and `defrag` commands, modeled on etcdctl.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <nlohmann/json.hpp>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/etcd/shard_map.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/tools/ctl/client/shard_lookup.h"
#include "services/tools/ctl/client/survey.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/progress_meter.h"

namespace synod::ctl {
namespace {

using etcdserverpb::Maintenance;

using AlarmResult = absl::StatusOr<etcdserverpb::AlarmResponse>;
using AlarmOperation = AlarmResult (*)(const Session&, const std::shared_ptr<grpc::Channel>&);

AlarmResult ListAlarms(const Session& session, const std::shared_ptr<grpc::Channel>& channel) {
  return Call<Maintenance>(session, channel, &Maintenance::Stub::Alarm, {});
}

// Disarms all active alarms, one request per alarm.
AlarmResult DisarmAlarms(const Session& session, const std::shared_ptr<grpc::Channel>& channel) {
  ASSIGN_OR_RETURN(const auto alarms, ListAlarms(session, channel));
  etcdserverpb::AlarmResponse disarmed_alarms;
  for (const auto& alarm : alarms.alarms()) {
    etcdserverpb::AlarmRequest request;
    request.set_action(etcdserverpb::AlarmRequest::DEACTIVATE);
    request.set_memberid(alarm.memberid());
    request.set_alarm(alarm.alarm());
    ASSIGN_OR_RETURN(const auto response,
                     Call<Maintenance>(session, channel, &Maintenance::Stub::Alarm, request));
    disarmed_alarms.MergeFrom(response);
  }
  return disarmed_alarms;
}

std::string FormatAlarm(const etcdserverpb::AlarmMember& alarm) {
  return absl::StrCat("memberID:", alarm.memberid(),
                      " alarm:", etcdserverpb::AlarmType_Name(alarm.alarm()), " ");
}

// Lists the stop of the shard that sent `view`, if it has stopped. A stop cannot be disarmed.
absl::Status ReportStop(const cluster::v1::View& view, AlarmOperation operation,
                        ResultPrinter& result) {
  if (!view.has_shard_stop()) return absl::OkStatus();
  const std::string& shard = view.shard_name();
  if (operation != ListAlarms) return etcd::ShardStoppedError(shard, view.shard_stop());
  const std::string cause(etcd::DescribeStopReason(view.shard_stop().reason()));
  result.Append(
      "alarms", {{"alarm", "STOPPED"}, {"shard", shard}, {"cause", cause}},
      absl::StrCat("alarm:STOPPED shard:", shard, " (", cause, "; run 'synodctl doctor')\n"));
  return absl::OkStatus();
}

absl::Status RunInOtherShard(const Session& session, const std::string& name,
                             AlarmOperation operation, ResultPrinter& result) {
  ASSIGN_OR_RETURN(const Session shard, SelectShard(session, name));
  ASSIGN_OR_RETURN(const auto channel, shard.Connect());
  ASSIGN_OR_RETURN(const auto view, FetchView(shard, channel));
  const absl::Status stop = ReportStop(view, operation, result);
  ASSIGN_OR_RETURN(const auto response, operation(shard, channel));
  for (const auto& alarm : response.alarms()) {
    result.Append("alarms",
                  {{"memberID", alarm.memberid()}, {"alarm", alarm.alarm()}, {"shard", name}},
                  absl::StrCat(FormatAlarm(alarm), "shard:", name, "\n"));
  }
  return stop;
}

// Runs `operation` and prints the alarms that it returns. Covers all shards unless one is selected,
// because an empty list must mean that no alarm is blocking writes.
ExitCode RunAlarmCommand(const Session& session, AlarmOperation operation) {
  const auto channel = session.Connect();
  const AlarmResult response =
      channel.ok() ? operation(session.NamingShard(), *channel) : channel.status();
  if (!response.ok()) return Session::Fail(response.status());
  std::string text;
  for (const auto& alarm : response->alarms()) text += FormatAlarm(alarm) + "\n";
  ResultPrinter result(session.json());
  result.Add(Json::parse(ToJson(*response)), text);

  const auto view = FetchFullestView(session, channel);
  if (absl::IsUnimplemented(view.status())) return kOk;  // The server is etcd.
  if (!view.ok()) return Session::Fail(view.status());
  ExitCode code = kOk;
  const auto record = [&code](const absl::Status& status) {
    if (!status.ok()) code = Session::Fail(status);
  };
  record(ReportStop(*view, operation, result));
  if (!session.shard().empty()) return code;
  record(CheckListsAllShards(*view));
  for (const std::string& shard : OtherShards(*view))
    record(AboutShard(shard, RunInOtherShard(session, shard, operation, result)));
  return code;
}

ExitCode AlarmList(const Session& session) {
  return RunAlarmCommand(session, ListAlarms);
}

ExitCode AlarmDisarm(const Session& session) {
  return RunAlarmCommand(session, DisarmAlarms);
}

ExitCode Defrag(const Session& session) {
  ExitCode result = kOk;
  Json outcomes = Json::array();
  for (const std::string& endpoint : session.endpoints()) {
    const auto response = WithProgress("Defragmenting " + endpoint, [&] {
      return Call<Maintenance>(session, session.ConnectTo(endpoint), &Maintenance::Stub::Defragment,
                               {});
    });
    outcomes.push_back({{"endpoint", endpoint}, {"defragmented", response.ok()}});
    if (!response.ok()) {
      outcomes.back()["error"] = std::string(response.status().message());
      Session::FailEndpoint("defragment", endpoint, response.status());
      result = kError;
    } else if (!session.json()) {
      std::cout << "Finished defragmenting etcd member[" << endpoint << "]\n";
    }
  }
  if (session.json()) PrintJson(outcomes);
  return result;
}

}  // namespace

void AddMaintenanceCommands(CLI::App& app, Action& action) {
  auto* alarm = app.add_subcommand("alarm", "Lists or disarms alarms")->require_subcommand(1);
  alarm->add_subcommand("list", "Lists all active alarms")->callback([&action] {
    action = AlarmList;
  });
  alarm->add_subcommand("disarm", "Disarms all alarms (fix the underlying problem first)")
      ->callback([&action] { action = AlarmDisarm; });
  auto* defrag = app.add_subcommand(
      "defrag", "Defragments the storage of each endpoint (may need a longer --command-timeout)");
  defrag->callback([with_cluster_flag = AddClusterFlag(*defrag), &action] {
    action = with_cluster_flag(Defrag);
  });
}

}  // namespace synod::ctl
