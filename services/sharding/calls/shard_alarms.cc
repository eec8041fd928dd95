#include "services/sharding/calls/shard_alarms.h"

#include <utility>

#include "absl/algorithm/container.h"
#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"
#include "services/api/call/shard_waits.h"

namespace synod::sharding {
namespace {

using etcdserverpb::AlarmRequest;
using etcdserverpb::AlarmResponse;
using etcdserverpb::AlarmType;

// A stopped root calls no other shard.
bool CoversAllShards(const api::Call& call) {
  return call.is_sharded() && call.is_in_root() && call.is_balanced() &&
         call.Metadata(etcd::kShardKey).empty() &&
         !kv::HasStopped(call.backend().View()->shard_state());
}

// Returns whether `shard` is not the root, and has a requested alarm of type `alarm`. etcd has no
// type for a stop, and CORRUPT is the closest.
bool HasAlarm(const shardpb::Report::ShardState& shard, const AlarmRequest& request,
              AlarmType alarm) {
  if (shard.name() == etcd::kRootShard) return false;
  if (request.alarm() != etcdserverpb::NONE && request.alarm() != alarm) return false;
  return (alarm == etcdserverpb::CORRUPT && shard.has_stop()) ||
         absl::c_linear_search(shard.alarms(), etcdserverpb::AlarmType_Name(alarm));
}

// Fails if the list would be empty although a shard has not responded.
absl::Status AddAlarmsOf(const shardpb::Report& report, const AlarmRequest& request,
                         AlarmResponse& response) {
  for (const AlarmType alarm : {etcdserverpb::NOSPACE, etcdserverpb::CORRUPT}) {
    const auto has_alarm = [&](const auto& shard) { return HasAlarm(shard, request, alarm); };
    if (absl::c_any_of(report.shards(), has_alarm)) response.add_alarms()->set_alarm(alarm);
  }
  for (const shardpb::Report::ShardState& shard : report.shards()) {
    if (!response.alarms().empty() || shard.error().empty() || shard.has_stop()) continue;
    return absl::UnavailableError(
        absl::StrCat("synod: shard ", shard.name(), " is unavailable, so its alarms are unknown"));
  }
  return absl::OkStatus();
}

absl::Status RejectAlarmsOf(const shardpb::Report& report, const AlarmRequest& request) {
  for (const shardpb::Report::ShardState& shard : report.shards()) {
    if (!HasAlarm(shard, request, request.alarm())) continue;
    if (shard.has_stop()) return etcd::ShardStoppedError(shard.name(), shard.stop());
    return absl::FailedPreconditionError(
        absl::StrCat("synod: the alarm belongs to shard ", shard.name(),
                     "; run 'synodctl --shard=", shard.name(), " alarm disarm'"));
  }
  return absl::OkStatus();
}

}  // namespace

void RespondWithShardAlarms(api::Call& call, const AlarmRequest& request, AlarmResponse response,
                            kv::Revision revision) {
  const bool is_get = request.action() == AlarmRequest::GET;
  const bool may_name_other_shard = request.action() == AlarmRequest::DEACTIVATE &&
                                    request.memberid() == 0 && response.alarms().empty();
  if ((!is_get && !may_name_other_shard) || !CoversAllShards(call))
    return call.Respond(std::move(response), revision);

  const auto done = [=, &call, &request](const absl::StatusOr<shardpb::ListShardsResponse>& list) {
    AlarmResponse all = response;
    absl::Status status = list.status();
    if (status.ok()) {
      status = is_get ? AddAlarmsOf(list->report(), request, all)
                      : RejectAlarmsOf(list->report(), request);
    }
    if (status.ok()) return call.Respond(std::move(all), revision);
    call.Fail(absl::IsUnavailable(status)
                  ? api::ShardWaitError(call, status, api::ChangeState::kNone)
                  : status);
  };
  call.backend().sharding()->ListShards({}, call.deadline().value(), api::OnLoopOf(call, done));
}

}  // namespace synod::sharding
