#include <algorithm>
#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "absl/algorithm/container.h"
#include "absl/base/thread_annotations.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/synchronization/mutex.h"
#include "common/base/utf8.h"
#include "common/etcd/etcd_version.h"
#include "common/etcd/metadata.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/outcome.h"
#include "etcd/maintenance.pb.h"
#include "services/api/call/call.h"
#include "services/api/call/call_audit.h"
#include "services/api/call/call_load.h"
#include "services/api/call/shard_waits.h"
#include "services/api/call/sharded_calls.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/wire/error_table.h"
#include "services/store/etcd_snapshot/backup_stream.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/repair_reads.h"
#include "services/store/kv/shard/placement.h"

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

  // Clients learn the current revision from Status, so a member that stands in for the whole
  // cluster first tries to catch up. Status must work without a quorum, so that may fail.
  void Begin() override {
    const bool has_shards = is_sharded() && is_in_root();
    if ((!is_balanced() && !has_shards) || !backend().has_leader()) return ReadLocalState();
    const MonotonicTime now = backend().Now();
    const MonotonicTime end = now + std::min(kMaxCatchUpTime, (deadline().value() - now) / 2);
    read_gate().Await(client(), end, [=, this](group::Failure failure) {
      if (failure != group::Failure::kNone || !has_shards) return ReadLocalState();
      AwaitRevision(*this, kPresentRevision, end,
                    [this](const RevisionWait&) { ReadLocalState(); });
    });
  }

 private:
  static constexpr absl::Duration kMaxCatchUpTime = absl::Seconds(2);

  // Runs on the thread pool for range reads, because the database size depends on all files.
  void ReadLocalState() { reader().Start(/*linearizable=*/false, ReadKind::kRange); }

  void Read(const kv::ReadView& view) override {
    const cluster::NodeStatus status = backend().Status();
    response_.set_version(kEtcdVersion);
    if (!status.leader) {
      response_.add_errors(std::string(ToStatus(group::Failure::kNoLeader).message()));
    }
    for (const cluster::Member& member : status.members) {
      if (member.id == status.self) response_.set_islearner(member.non_voting);
    }
    response_.set_storageversion(kEtcdVersion);
    const cluster::DatabaseSize size = backend().Size();
    response_.set_dbsize(static_cast<int64_t>(size.bytes));
    response_.set_dbsizeinuse(static_cast<int64_t>(size.in_use_bytes));
    response_.set_dbsizequota(static_cast<int64_t>(status.db_size_quota_bytes));
    response_.set_leader(status.leader.value());
    response_.set_raftindex(status.chosen.value());
    response_.set_raftterm(status.ballot_round);
    response_.set_raftappliedindex(status.applied.value());
    for (const kv::Alarm& alarm : kv::ListAlarms(view, kv::AlarmType::kNone).response.alarms) {
      response_.add_errors(FormatAlarm(alarm));
    }
    if (status.damage.is_state_damaged || status.damage.lost_values > 0 ||
        status.damage.has_damaged_files) {
      response_.add_errors("synod: member is damaged; run synodctl doctor");
    }
    if (const shardpb::ShardState* state = view.shard_state(); kv::HasStopped(state))
      response_.add_errors(
          std::string(etcd::ShardStoppedError(state->name(), state->stop()).message()));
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
//
// Through a balancer, a call that names no shard also covers the other shards. The root knows only
// the types of their alarms, so it lists them with member ID 0, and cannot deactivate them.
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
    const kv::ReadResult<kv::AlarmResponse> result = kv::ListAlarms(view, type());
    if (result.error != kv::Error::kNone) return Fail(ToStatus(result.error));
    ReplyWith(result.response, view.revision());
  }
  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(kv::ListMembersAction());
  }

  void OnApplied(kv::Result result) override {
    const auto& response = std::get<kv::AlarmResponse>(result.response);
    const bool is_activation =
        request_.action() == pb::AlarmRequest::ACTIVATE && type() != kv::AlarmType::kNone;
    if (is_activation && response.alarms.empty()) RecordLimit(Limit::kAlarms);
    ReplyWith(response, result.revision);
  }

  void ReplyWith(const kv::AlarmResponse& alarms, kv::Revision revision) {
    for (const kv::Alarm& alarm : alarms.alarms) FillAlarm(alarm, *response_.add_alarms());
    const bool is_get = request_.action() == pb::AlarmRequest::GET;
    const bool concerns_shards = is_get || (request_.action() == pb::AlarmRequest::DEACTIVATE &&
                                            request_.memberid() == 0 && alarms.alarms.empty());
    if (!concerns_shards || !CoversAllShards()) return Reply(revision);
    const auto done = [=, this](const absl::StatusOr<shardpb::ListShardsResponse>& list) {
      absl::Status status = list.status();
      if (status.ok())
        status = is_get ? AddAlarmsOf(list->report()) : RejectAlarmsOf(list->report());
      if (status.ok()) return Reply(revision);
      Fail(absl::IsUnavailable(status) ? ShardWaitError(*this, status, ChangeState::kNone)
                                       : status);
    };
    backend().sharding()->ListShards({}, deadline().value(), OnLoopOf(*this, done));
  }

  // A stopped root calls no other shard.
  bool CoversAllShards() const {
    return is_sharded() && is_in_root() && is_balanced() && Metadata(etcd::kShardKey).empty() &&
           !kv::HasStopped(backend().View()->shard_state());
  }

  // Returns whether `shard` is not the root, and has a requested alarm of type `alarm`. etcd has no
  // type for a stop, and CORRUPT is the closest.
  bool HasAlarm(const shardpb::Report::ShardState& shard, pb::AlarmType alarm) const {
    if (shard.name() == etcd::kRootShard) return false;
    if (request_.alarm() != pb::NONE && request_.alarm() != alarm) return false;
    return (alarm == pb::CORRUPT && shard.has_stop()) ||
           absl::c_linear_search(shard.alarms(), pb::AlarmType_Name(alarm));
  }

  // Fails if the list would be empty although a shard has not responded.
  absl::Status AddAlarmsOf(const shardpb::Report& report) {
    for (const pb::AlarmType alarm : {pb::NOSPACE, pb::CORRUPT}) {
      if (absl::c_any_of(report.shards(),
                         [&](const auto& shard) { return HasAlarm(shard, alarm); }))
        response_.add_alarms()->set_alarm(alarm);
    }
    for (const shardpb::Report::ShardState& shard : report.shards()) {
      if (!response_.alarms().empty() || shard.error().empty() || shard.has_stop()) continue;
      return absl::UnavailableError(absl::StrCat("synod: shard ", shard.name(),
                                                 " is unavailable, so its alarms are unknown"));
    }
    return absl::OkStatus();
  }

  absl::Status RejectAlarmsOf(const shardpb::Report& report) const {
    for (const shardpb::Report::ShardState& shard : report.shards()) {
      if (!HasAlarm(shard, request_.alarm())) continue;
      if (shard.has_stop()) return etcd::ShardStoppedError(shard.name(), shard.stop());
      return absl::FailedPreconditionError(
          absl::StrCat("synod: the alarm belongs to shard ", shard.name(),
                       "; run 'synodctl --shard=", shard.name(), " alarm disarm'"));
    }
    return absl::OkStatus();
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
    const auto result = kv::HashStore(view, revision, this->reader().limits());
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

// A backup starts with a linearizable read so that it includes all acknowledged writes. If the
// caller accepts stale data, the member waits only this long before it sends its local state.
constexpr absl::Duration kStaleBackupReadTimeout = absl::Seconds(2);

constexpr absl::Duration kBackupPermitRetryInterval = absl::Seconds(1);

absl::Status BackupReadError(group::Failure failure) {
  if (!IsQuorumUnavailable(failure)) return ToStatus(failure);
  // etcdctl would retry UNAVAILABLE indefinitely. The outcome lets a balancer try another member,
  // which may still be in contact with a quorum.
  return rpc::WithOutcome(absl::FailedPreconditionError(
                              "synod: no quorum, so a backup might lack acknowledged writes (use "
                              "`synodctl snapshot save --force` to accept that)"),
                          rpc::Reason::kIsolated, rpc::Execution::kNotExecuted);
}

// Implements the Maintenance/Snapshot RPC, which streams an online backup.
//
// A worker from a thread pool first copies the store. Whenever a chunk has been sent, a worker
// produces the next one. A slow client therefore ties up some memory and the disk space for the
// copy, but it does not block a thread.
class SnapshotCall final : public AdmittedCall {
 public:
  using AdmittedCall::AdmittedCall;

 private:
  enum class Phase : uint8_t { kWaiting, kWorking, kEnded };  // kWorking: a worker is active.

  bool allows_stale() const { return Metadata(etcd::kAllowStaleKey) == "true"; }

  void Reject(const absl::Status& status) override { End(status); }
  void OnMessage(absl::string_view) override {}

  void OnHalfClose() override {
    if (!IsUtf8(Metadata(etcd::kClientApiVersionKey))) {
      return End(ToStatus(errors::kInvalidClientApiVersion));
    }
    if (options().backups.dir.empty()) {
      return End(absl::UnimplementedError("synod: this member has no backup directory configured"));
    }
    if (const absl::string_view text = Metadata(etcd::kBackupRevisionKey);
        !text.empty() &&
        (!absl::SimpleAtoi(text, &exact_revision_.emplace()) || *exact_revision_ < 0)) {
      return End(absl::InvalidArgumentError(
          "synod: synod-backup-revision must be a non-negative integer"));
    }
    if (!TryStartWork()) return;
    if (Metadata(etcd::kSkipDamagedValuesKey) == "true") {
      damaged_values_ = etcd_snapshot::DamagedValues::kSkip;
    }
    const MonotonicTime deadline =
        backend().Now() + (allows_stale() ? kStaleBackupReadTimeout : options().request_timeout);
    read_gate().Await(client(), deadline, [this](group::Failure failure) {
      if (failure != group::Failure::kNone && !allows_stale()) return End(BackupReadError(failure));
      AcquireBackupPermit();
    });
  }

  // Counts this call against the limit on concurrent backups and schedules the copy. Authorization
  // is checked first, so that unauthorized callers cannot use up the limit.
  void AcquireBackupPermit() {
    const absl::Status auth_status = AuthorizeBackup(*backend().View());
    if (!auth_status.ok()) return End(auth_status);
    if (!allows_stale() && (environment().has_diverged ||
                            kv::HasDiverged(*backend().View(), environment().self).response)) {
      return End(absl::DataLossError(
          "synod: this member has a CORRUPT alarm; back up another member, or add --force"));
    }
    backup_permit_.Reassign(client());
    if (!backup_permit_.Resize(1)) RecordLimit(Limit::kBackups);
    CopyStoreWhenPermitted();
  }

  void CopyStoreWhenPermitted() {
    permit_timer_.reset();
    if (cancelled()) return End(ClientCancelledError());
    if (backup_permit_.Resize(1))
      return Post(environment().full_scan_pool, [this] { CopyStore(); });
    permit_timer_ =
        loop().AddTimer(kBackupPermitRetryInterval, [this] { CopyStoreWhenPermitted(); });
  }

  absl::Status AuthorizeBackup(const kv::ReadView& view) const {
    return authorizer().Authorize(kv::RequiredAccessFor(kv::AdminAction()), view,
                                  [this] { return cancelled(); });
  }

  void OnAllSent() override {
    if (TryStartWork()) Post(environment().range_read_pool, [this] { SendNextChunk(); });
  }

  // An active worker notices the cancellation by itself. If there is none, schedule a worker to end
  // the call, because deleting the copy of the store may be slow.
  void OnCancel() override {
    if (permit_timer_) {
      loop().CancelTimer(*permit_timer_);
      return End(ClientCancelledError());
    }
    if (TryStartWork())
      Post(environment().range_read_pool, [this] { End(ClientCancelledError()); });
  }

  // Enters the kWorking phase. Returns false if a worker is already active or the call has ended.
  bool TryStartWork() {
    absl::MutexLock lock(&mutex_);
    if (phase_ != Phase::kWaiting) return false;
    phase_ = Phase::kWorking;
    return true;
  }

  void Post(FairPool& pool, std::function<void()> work) {
    if (pool.Post(client(), std::move(work))) return;
    RecordLimit(Limit::kWorkQueue);
    End(ToStatus(group::Failure::kOverloaded));
  }

  void CopyStore() {
    const std::shared_ptr<const kv::ReadView> view = backend().View();
    if (const absl::Status status = AuthorizeBackup(*view); !status.ok()) return End(status);
    // A rebuild waits for the backups in progress, so new ones could postpone it.
    if (backend().Status().damage.is_draining) {
      return End(rpc::WithOutcome(
          absl::UnavailableError("synod: this member is damaged; back up another member"),
          rpc::Reason::kUnavailable, rpc::Execution::kNotExecuted));
    }
    const bool is_revision_fixed = exact_revision_.value_or(0) > 0;
    if (is_revision_fixed && *exact_revision_ < view->compact_revision())
      return Fail(ToStatus(kv::Error::kCompacted));
    if (kv::IsSharded(view->shard_state())) return CopyShards(*view->shard_state());
    if (is_revision_fixed && *exact_revision_ > view->revision())
      return Fail(ToStatus(kv::Error::kFutureRevision));
    const auto& [dir, reserve_bytes] = options().backups;
    StartSending(etcd_snapshot::BackupStream::Create(
        *view, {.dir = dir, .reserve_bytes = reserve_bytes}, [this] { return cancelled(); },
        damaged_values_, exact_revision_, backend().Status().cluster_uuid));
  }

  void CopyShards(const shardpb::ShardState& state) {
    if (!kv::IsRoot(&state)) {
      return End(absl::FailedPreconditionError(
          absl::StrCat("synod: shard ", state.name(), " cannot be backed up alone; the root's ",
                       "backup contains all shards, so use a balancer or a member of the root")));
    }
    const auto done = [this](ShardedCalls::BackupResult stream) {
      StartSending(std::move(stream));
    };
    sharded_backup_ =
        sharded_calls().NewBackup(*this, {damaged_values_, allows_stale(), exact_revision_, done});
    PostToLoop([this] { sharded_backup_->Start(); });
  }

  void StartSending(absl::StatusOr<std::unique_ptr<etcd_snapshot::BackupStream>> stream) {
    if (!stream.ok()) return Fail(stream.status());
    stream_ = *std::move(stream);
    // Record the call before any data is sent, because a client can keep the call open
    // indefinitely.
    AuditCall(*this, AuditOutcome::kStarted, absl::OkStatus());
    SendNextChunk();
  }

  void SendNextChunk() {
    absl::StatusOr<std::string> chunk = stream_->Next();
    if (!chunk.ok()) return Fail(chunk.status());
    if (chunk->empty()) return End(absl::OkStatus());
    etcdserverpb::SnapshotResponse response;
    FillHeader(stream_->revision(), response.mutable_header());
    response.set_remaining_bytes(stream_->bytes_left());
    response.set_version(etcd_snapshot::kBackupVersion);
    RecordLoad(*this, {.calls = 0, .response_bytes = chunk->size()});
    *response.mutable_blob() = *std::move(chunk);
    {
      absl::MutexLock lock(&mutex_);
      if (!cancelled()) {
        phase_ = Phase::kWaiting;
        return Send(GrpcFrame(response));
      }
    }
    End(ClientCancelledError());
  }

  static absl::Status ClientCancelledError() {
    return absl::CancelledError("synod: backup canceled by the client");
  }

  void Fail(const absl::Status& status) {
    absl::Status error(status.code(), absl::StrCat("synod: backup failed: ", status.message()));
    if (absl::IsResourceExhausted(error)) {  // Another member may have enough disk space.
      error = rpc::WithOutcome(error, rpc::Reason::kUnavailable, rpc::Execution::kNotExecuted);
    } else if (absl::IsDataLoss(error)) {  // Another member may be intact.
      error = rpc::WithOutcome(error, rpc::Reason::kInternal, rpc::Execution::kNotExecuted);
    } else if (absl::IsUnavailable(error) && sharded_backup_) {  // See BackupReadError().
      error = rpc::WithOutcome(absl::FailedPreconditionError(error.message()),
                               rpc::Reason::kUnhealthy, rpc::Execution::kNotExecuted);
    }
    End(error);
  }

  // Finishes the call. The object may be destroyed by the time this returns.
  void End(const absl::Status& status) {
    RecordLoad(*this, Traffic());
    AuditCall(*this, CallAuditOutcome(status, /*started=*/stream_ != nullptr), status);
    HeaderList trailers;
    trailers.Add(etcd::kMemberKey, environment().name);
    if (status.ok())
      trailers.Add(etcd::kBackupClusterKey, backend().Status().cluster_uuid.ToString());
    if (stream_ != nullptr && !stream_->skipped_keys().empty()) {
      trailers.Add(etcd::kSkippedKeysKey, etcd_snapshot::FormatKeyList(stream_->skipped_keys()));
    }
    stream_.reset();
    backup_permit_.Resize(0);
    {
      absl::MutexLock lock(&mutex_);
      phase_ = Phase::kEnded;
    }
    Finish(status, std::move(trailers));
  }

  // Set while the call waits for other backups. Accessed only on the event loop.
  std::optional<EventLoop::TimerId> permit_timer_;

  // Accessed only by the active worker.
  MemoryShare backup_permit_{&environment().backup_budget, client()};  // One unit per backup.
  std::unique_ptr<ShardedCalls::Task> sharded_backup_;
  etcd_snapshot::DamagedValues damaged_values_ = etcd_snapshot::DamagedValues::kFail;
  std::optional<kv::Revision> exact_revision_;  // See BackupStream::Create().
  std::unique_ptr<etcd_snapshot::BackupStream> stream_;

  absl::Mutex mutex_;
  Phase phase_ ABSL_GUARDED_BY(mutex_) = Phase::kWaiting;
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
  calls.Add<SnapshotCall>(kSnapshot);
}

}  // namespace synod::api
