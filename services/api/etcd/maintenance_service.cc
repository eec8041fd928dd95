#include <atomic>
#include <memory>
#include <string>
#include <type_traits>
#include <variant>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/etcd/etcd_version.h"
#include "etcd/maintenance.pb.h"
#include "services/api/call/unary_call.h"
#include "services/api/core/error_table.h"
#include "services/api/etcd/etcd_services.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

void FillAlarm(const kv::Alarm& alarm, pb::AlarmMember& out) {
  out.set_memberid(alarm.member.value());
  out.set_alarm(static_cast<pb::AlarmType>(alarm.type));  // The enum values match etcd's.
}

// Formats an alarm exactly as etcd does, including the trailing space.
std::string FormatAlarm(const kv::Alarm& alarm) {
  return absl::StrCat("memberID:", alarm.member.value(),
                      " alarm:", pb::AlarmType_Name(static_cast<pb::AlarmType>(alarm.type)), " ");
}

class StatusCall final : public UnaryCall<pb::StatusRequest, pb::StatusResponse> {
 public:
  using UnaryCall::UnaryCall;

  // The Status RPC must work even without a leader, so it uses the local state. It runs on the same
  // thread pool as range reads, because computing the database size requires inspecting all files.
  void Begin() override {
    if (!environment().startup_gate.is_open()) return ReplyWhileStarting();
    reader().Start(/*linearizable=*/false, ReadKind::kRange);
  }

 private:
  void FillBasicStatus(const cluster::NodeStatus& status) {
    response_.set_version(kEtcdVersion);
    if (!status.leader) {
      response_.add_errors(std::string(ToStatus(group::Failure::kNoLeader).message()));
    }
    for (const cluster::Member& member : status.members) {
      if (member.id == status.self) response_.set_islearner(member.non_voting);
    }
  }

  // The node cannot check the caller's permissions yet, so the response reveals nothing about the
  // data or other members.
  void ReplyWhileStarting() {
    FillBasicStatus(backend().Status());
    response_.add_errors(std::string(StillStartingError().message()));
    Reply(/*revision=*/0);
  }

  void Read(const kv::ReadView& view) override {
    const cluster::NodeStatus status = backend().Status();
    FillBasicStatus(status);
    response_.set_storageversion(kEtcdVersion);
    const cluster::DatabaseSize size = backend().Size();
    response_.set_dbsize(static_cast<int64_t>(size.bytes));
    response_.set_dbsizeinuse(static_cast<int64_t>(size.in_use_bytes));
    response_.set_dbsizequota(static_cast<int64_t>(status.db_size_quota_bytes));
    response_.set_leader(status.leader.value());
    response_.set_raftindex(status.chosen.value());
    response_.set_raftterm(status.ballot_round);
    response_.set_raftappliedindex(status.applied.value());
    for (const kv::Alarm& alarm : view.Alarms(kv::AlarmType::kNone).response.alarms) {
      response_.add_errors(FormatAlarm(alarm));
    }
    response_.mutable_downgradeinfo();  // Always empty because downgrades are not supported.
    FillHeader(view.revision(), response_.mutable_header());
    Complete(view.revision());
  }
  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(kv::ListMembersAction());
  }
};

// As in etcd, the member ID is not validated, so a caller may activate or deactivate an alarm for
// any member. GET returns the alarms of all members. Deactivating an inactive alarm returns an
// empty response.
class AlarmCall final : public UnaryCall<pb::AlarmRequest, pb::AlarmResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    if (!pb::AlarmRequest::AlarmAction_IsValid(request_.action()) ||
        !pb::AlarmType_IsValid(request_.alarm())) {
      return Fail({absl::StatusCode::kInvalidArgument, "etcdserver: unknown alarm action or type"});
    }
    // GET is linearizable to match etcd, which sends it through the Raft log.
    if (request_.action() == pb::AlarmRequest::GET) return reader().Start(/*linearizable=*/true);
    kv::AlarmRequest change;
    change.action = request_.action() == pb::AlarmRequest::ACTIVATE ? kv::AlarmAction::kActivate
                                                                    : kv::AlarmAction::kDeactivate;
    change.alarm = {NodeId(request_.memberid()), type()};
    writer().Submit(change);
  }

 private:
  // The enum values match etcd's.
  kv::AlarmType type() const { return static_cast<kv::AlarmType>(request_.alarm()); }

  void Read(const kv::ReadView& view) override {
    const kv::ReadResult<kv::AlarmResponse> result = view.Alarms(type());
    if (result.error != kv::Error::kNone) return Fail(ToStatus(result.error));
    ReplyWith(result.response, view.revision());
  }
  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(kv::ListMembersAction());
  }

  void OnApplied(kv::Result result) override {
    ReplyWith(std::get<kv::AlarmResponse>(result.response), result.revision);
  }

  void ReplyWith(const kv::AlarmResponse& alarms, kv::Revision revision) {
    for (const kv::Alarm& alarm : alarms.alarms) FillAlarm(alarm, *response_.add_alarms());
    Reply(revision);
  }
};

// Unlike in etcd, defragmentation does not block reads or writes. It stops if the client
// disconnects, so clients should use a long timeout.
class DefragmentCall final : public UnaryCall<pb::DefragmentRequest, pb::DefragmentResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override { reader().Authorize(/*linearizable=*/true); }

  // Also called when the server shuts down. Shutdown would otherwise have to wait for the
  // defragmentation to finish.
  void OnAbandon() override { cancel_flag_->store(true); }

 private:
  // As in etcd, the response has no header.
  void OnAuthorized() override {
    backend().Defragment(cancel_flag_, [this](const absl::Status& status) {
      if (status.ok()) return Complete(backend().View()->revision());
      Fail({status.code(), absl::StrCat("synod: ", status.message())});
    });
  }

  const std::shared_ptr<std::atomic<bool>> cancel_flag_ =
      std::make_shared<std::atomic<bool>>(false);
};

// Handles Hash and HashKV. Members with consistent data return the same hash for the same
// revision and compact_revision. The hash cannot be compared with one computed by etcd. The scan is
// canceled when the client disconnects.
template <class Request, class Response>
class HashCall final : public UnaryCall<Request, Response> {
 public:
  using UnaryCall<Request, Response>::UnaryCall;

  void Begin() override { this->reader().Start(/*linearizable=*/false, ReadKind::kFullScan); }

 private:
  void Read(const kv::ReadView& view) override {
    constexpr bool kIsHashKv = std::is_same_v<Request, pb::HashKVRequest>;
    kv::Revision revision = 0;  // Last revision to hash. 0 means the latest.
    if constexpr (kIsHashKv) revision = this->request_.revision();
    const auto result = view.Hash(revision, this->reader().limits().is_cancelled);
    if (result.error != kv::Error::kNone) return this->reader().FailOrRestart(result.error);
    this->response_.set_hash(result.response.hash);
    if constexpr (kIsHashKv) {
      this->response_.set_compact_revision(result.response.compact_revision);
      this->response_.set_hash_revision(result.response.revision);
    }
    this->Reply(view.revision());
  }
};

// As in etcd, the request must be sent to the leader.
class MoveLeaderCall final : public UnaryCall<pb::MoveLeaderRequest, pb::MoveLeaderResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override { reader().Authorize(/*linearizable=*/true); }

 private:
  // As in etcd, the response is empty.
  void OnAuthorized() override {
    const NodeId transferee(request_.targetid());
    backend().MoveLeader(transferee, deadline().value(), [this](cluster::TransferOutcome outcome) {
      switch (outcome) {
        case cluster::TransferOutcome::kDone:
          return Complete(backend().View()->revision());
        case cluster::TransferOutcome::kNotLeader:
          return Fail(ToStatus(errors::kNotLeader));
        case cluster::TransferOutcome::kBadTransferee:
          return Fail(ToStatus(errors::kBadLeaderTransferee));
        case cluster::TransferOutcome::kTimeout:
          return Fail(ToStatus(group::Failure::kTimeout));
      }
    });
  }
};

// Handles the VALIDATE and CANCEL actions as etcd does. ENABLE always fails, because Synod's
// storage format differs from etcd's.
class DowngradeCall final : public UnaryCall<pb::DowngradeRequest, pb::DowngradeResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    reader().Authorize(/*linearizable=*/request_.action() != pb::DowngradeRequest::VALIDATE);
  }

 private:
  void OnAuthorized() override {
    const bool is_cancel = request_.action() == pb::DowngradeRequest::CANCEL;
    const bool is_validate = request_.action() == pb::DowngradeRequest::VALIDATE;
    if (!is_cancel && !is_validate && request_.action() != pb::DowngradeRequest::ENABLE) {
      return Fail(absl::UnknownError("etcdserver: unknown method"));
    }
    const absl::Status target_status = is_cancel ? absl::OkStatus() : ValidateTargetVersion();
    if (!target_status.ok()) return Fail(target_status);
    if (!is_cancel && !is_validate) {
      return Fail(
          absl::FailedPreconditionError("synod: downgrade is not supported; copy the keys to an "
                                        "etcd cluster of the target version"));
    }
    response_.set_version(absl::StrCat(kEtcdMajor, ".", kEtcdMinor));
    Reply(backend().View()->revision());
  }

  // etcd downgrades by one minor version at a time.
  absl::Status ValidateTargetVersion() const {
    const std::vector<std::string> parts =
        absl::StrSplit(request_.version(), absl::MaxSplits('.', 3));
    int numbers[3] = {};
    bool is_valid = parts.size() == 2 || parts.size() == 3;
    for (size_t i = 0; is_valid && i < parts.size(); ++i)
      is_valid = absl::SimpleAtoi(parts[i], &numbers[i]);
    if (!is_valid) return ToStatus(errors::kBadDowngradeFormat);
    const bool is_supported = numbers[0] == kEtcdMajor && numbers[1] == kEtcdMinor - 1;
    return is_supported ? absl::OkStatus() : ToStatus(errors::kBadDowngradeTarget);
  }
};

}  // namespace

void RegisterMaintenanceService(const CallRegistry& calls) {
  using enum Method;
  calls.Add<StatusCall>(kStatus);
  calls.Add<AlarmCall>(kAlarm);
  calls.Add<DefragmentCall>(kDefragment);
  calls.Add<HashCall<pb::HashRequest, pb::HashResponse>>(kHash);
  calls.Add<HashCall<pb::HashKVRequest, pb::HashKVResponse>>(kHashKv);
  calls.Add<MoveLeaderCall>(kMoveLeader);
  calls.Add<DowngradeCall>(kDowngrade);
}

}  // namespace synod::api
