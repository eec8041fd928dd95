#include "services/tools/ctl/follow/followed_etcd.h"

#include <algorithm>
#include <memory>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/etcd/errors.h"
#include "common/etcd/switching.h"
#include "common/thread/thread.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/tools/ctl/client/watch_reader.h"

namespace synod::ctl {
namespace {

using etcdserverpb::AlarmRequest;

constexpr size_t kMaxConcurrentTtlRequests = 16;

bool IsFenceOf(const cluster::v1::StandbyStatus& standby, uint64_t member) {
  return etcd::AreFencesOfOneStandby(member, FenceIdOf(standby));
}

// A read whose cost does not depend on the size of the store.
etcdserverpb::RangeRequest ProbeRequest(int64_t revision = 0) {
  etcdserverpb::RangeRequest request;
  request.set_key(std::string(1, '\0'));
  request.set_count_only(true);
  request.set_revision(revision);
  return request;
}

}  // namespace

uint64_t FenceIdOf(const cluster::v1::StandbyStatus& standby) {
  return etcd::FenceId(standby.cluster_uuid(), standby.position().epoch());
}

absl::Status CompactedPastError(int64_t standby_revision) {
  return absl::FailedPreconditionError(absl::StrCat(
      "etcd has compacted its history past revision ", standby_revision,
      ", which the standby has reached; import a new snapshot with 'synodctl migrate --standby', "
      "and start following before etcd's next compaction"));
}

absl::Status FollowedEtcd::CheckCluster(const etcdserverpb::ResponseHeader& header) const {
  if (cluster_id_ == 0 || cluster_id_ == header.cluster_id()) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("the standby follows etcd cluster ", absl::Hex(cluster_id_), ", not ",
                   absl::Hex(header.cluster_id()), "; check --follow"));
}

template <class Service, class Request, class Response>
absl::StatusOr<Response> FollowedEtcd::CallAfterRead(UnaryMethod<Service, Request, Response> method,
                                                     const Request& request) {
  using etcdserverpb::KV;
  Response response;
  RETURN_IF_ERROR(client_.Run([&](const std::shared_ptr<grpc::Channel>& channel) {
    etcdserverpb::RangeResponse read;
    RETURN_IF_ERROR(client_.CallOnce<KV>(channel, &KV::Stub::Range, ProbeRequest(), read));
    RETURN_IF_ERROR(CheckCluster(read.header()));
    RETURN_IF_ERROR(client_.CallOnce<Service>(channel, method, request, response));
    if (response.header().member_id() == read.header().member_id()) return absl::OkStatus();
    return absl::UnavailableError("several members respond at one address; list them in --follow");
  }));
  return response;
}

absl::StatusOr<etcdserverpb::ResponseHeader> FollowedEtcd::ReadHeader() {
  using etcdserverpb::KV;
  const auto response = client_.Call<KV>(&KV::Stub::Range, ProbeRequest());
  if (absl::IsUnavailable(response.status())) return response.status();
  if (!response.ok())
    return WithMessage(response.status(), absl::StrCat("etcd: ", response.status().message()));
  RETURN_IF_ERROR(CheckCluster(response->header()));
  return response->header();
}

// Only a rejected watch tells the revision. An accepted one would scan etcd's history.
absl::StatusOr<int64_t> FollowedEtcd::ReadCompactRevision(int64_t known) {
  using etcdserverpb::KV;
  const int64_t probed = std::max<int64_t>(known, 1);
  const absl::Status status = client_.Call<KV>(&KV::Stub::Range, ProbeRequest(probed)).status();
  if (status.ok()) return known;
  if (etcd::ErrorOf(status) != etcd::Error::kCompacted) return status;

  etcdserverpb::WatchCreateRequest watch;
  watch.set_key(ProbeRequest().key());
  watch.set_start_revision(probed);
  RETURN_IF_ERROR(client_.Run([&](const std::shared_ptr<grpc::Channel>& channel) {
    grpc::ClientContext context;
    context.set_deadline(client_.session().CommandDeadline());
    return ReadWatch(client_.session(), channel, context, watch, [&](const auto& response) {
      known = std::max(known, response.compact_revision());
      return true;
    });
  }));
  return known;
}

absl::StatusOr<LeaseTtls> FollowedEtcd::ReadLeases(const LeaseTtls& known) {
  using etcdserverpb::Lease;
  ASSIGN_OR_RETURN(const auto list, CallAfterRead<Lease>(&Lease::Stub::LeaseLeases, {}));

  LeaseTtls leases;
  std::vector<int64_t> unknown;
  for (const etcdserverpb::LeaseStatus& lease : list.leases()) {
    const auto found = known.find(lease.id());
    if (found == known.end()) {
      unknown.push_back(lease.id());
    } else {
      leases.insert(*found);
    }
  }
  std::vector<absl::StatusOr<etcdserverpb::LeaseTimeToLiveResponse>> responses(unknown.size());
  ParallelFor("etcd-leases", unknown.size(), kMaxConcurrentTtlRequests, [&](size_t i) {
    etcdserverpb::LeaseTimeToLiveRequest request;
    request.set_id(unknown[i]);
    responses[i] = client_.Call<Lease>(&Lease::Stub::LeaseTimeToLive, request);
  });
  for (const auto& response : responses) {
    RETURN_IF_ERROR(response.status());
    RETURN_IF_ERROR(CheckCluster(response->header()));
    // A lease that has ended since the listing has no granted TTL.
    if (response->grantedttl() > 0) leases[response->id()] = response->grantedttl();
  }
  return leases;
}

absl::Status FollowedEtcd::CheckUsers(const cluster::v1::StandbyStatus& standby) {
  using etcdserverpb::Auth;
  const auto users = CallAfterRead<Auth>(&Auth::Stub::AuthStatus, {});
  if (absl::IsUnimplemented(users.status())) {
    return absl::FailedPreconditionError(
        "following needs etcd 3.5 or later; upgrade etcd, or stop it and migrate a snapshot");
  }
  RETURN_IF_ERROR(users.status());
  if (users->authrevision() == standby.auth_revision() &&
      users->enabled() == standby.auth_enabled())
    return absl::OkStatus();
  return absl::FailedPreconditionError(
      "etcd's users or roles have changed since the import, and only a snapshot contains them; "
      "import a new one with 'synodctl migrate --standby'");
}

absl::Status FollowedEtcd::Fence(const cluster::v1::StandbyStatus& standby) {
  for (const auto type : {etcdserverpb::NOSPACE, etcdserverpb::CORRUPT})
    RETURN_IF_ERROR(CallAlarm(AlarmRequest::ACTIVATE, type, FenceIdOf(standby)).status());
  return absl::OkStatus();
}

absl::Status FollowedEtcd::CheckForOtherAlarms(const cluster::v1::StandbyStatus& standby) {
  ASSIGN_OR_RETURN(const auto members, CallAlarm(AlarmRequest::GET, etcdserverpb::CORRUPT));
  for (const uint64_t member : members) {
    if (IsFenceOf(standby, member)) continue;
    return absl::FailedPreconditionError(absl::StrCat(
        "etcd has a CORRUPT alarm for member ", absl::Hex(member),
        ", so its data may be wrong, or another standby has fenced it; resolve that first"));
  }
  return absl::OkStatus();
}

// etcd applies the write that exceeds its quota, and yet returns the error of the fence. A balancer
// would repeat that write in Synod.
absl::Status FollowedEtcd::CheckNotFull(const cluster::v1::StandbyStatus& standby) {
  ASSIGN_OR_RETURN(const auto members, CallAlarm(AlarmRequest::GET, etcdserverpb::NOSPACE));
  if (std::ranges::all_of(members, [&](uint64_t member) { return IsFenceOf(standby, member); }))
    return absl::OkStatus();
  return absl::FailedPreconditionError(
      "etcd has a NOSPACE alarm; free space or raise its quota, and disarm the alarm first");
}

absl::StatusOr<int64_t> FollowedEtcd::ReadFencedRevision(
    const cluster::v1::StandbyStatus& standby) {
  using etcdserverpb::KV;
  using etcdserverpb::Maintenance;
  AlarmRequest list;
  list.set_alarm(etcdserverpb::CORRUPT);
  etcdserverpb::RangeResponse read;
  // One connection serves all three calls, because --follow may list copies of one cluster.
  RETURN_IF_ERROR(client_.Run([&](const std::shared_ptr<grpc::Channel>& channel) {
    etcdserverpb::TxnResponse written;
    const absl::Status write =
        client_.CallOnce<KV>(channel, &KV::Stub::Txn, etcd::MakeFenceProbe(), written);
    if (etcd::ErrorOf(write) != etcd::Error::kCorrupt) RETURN_IF_ERROR(write);
    etcdserverpb::AlarmResponse alarms;
    RETURN_IF_ERROR(
        client_.CallOnce<Maintenance>(channel, &Maintenance::Stub::Alarm, list, alarms));
    if (write.ok() || !std::ranges::contains(alarms.alarms(), FenceIdOf(standby),
                                             &etcdserverpb::AlarmMember::memberid)) {
      return absl::FailedPreconditionError(
          "etcd has lost the fence; was its alarm disarmed, or does --follow list two clusters?");
    }
    return client_.CallOnce<KV>(channel, &KV::Stub::Range, ProbeRequest(), read);
  }));
  RETURN_IF_ERROR(CheckCluster(read.header()));
  return read.header().revision();
}

absl::Status FollowedEtcd::LiftFences(const cluster::v1::StandbyStatus& standby) {
  for (const auto type : {etcdserverpb::NOSPACE, etcdserverpb::CORRUPT}) {
    ASSIGN_OR_RETURN(const auto members, CallAlarm(AlarmRequest::GET, type));
    for (const uint64_t member : members) {
      if (IsFenceOf(standby, member) && member < FenceIdOf(standby))
        RETURN_IF_ERROR(CallAlarm(AlarmRequest::DEACTIVATE, type, member).status());
    }
  }
  return absl::OkStatus();
}

absl::StatusOr<std::vector<uint64_t>> FollowedEtcd::CallAlarm(AlarmRequest::AlarmAction action,
                                                              etcdserverpb::AlarmType type,
                                                              uint64_t member) {
  using etcdserverpb::Maintenance;
  AlarmRequest request;
  request.set_action(action);
  request.set_memberid(member);
  request.set_alarm(type);
  ASSIGN_OR_RETURN(const auto response,
                   CallAfterRead<Maintenance>(&Maintenance::Stub::Alarm, request));
  std::vector<uint64_t> members;
  for (const etcdserverpb::AlarmMember& alarm : response.alarms())
    members.push_back(alarm.memberid());
  return members;
}

}  // namespace synod::ctl
