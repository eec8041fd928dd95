#include <algorithm>
#include <atomic>
#include <chrono>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <system_error>
#include <utility>
#include <variant>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/synchronization/mutex.h"
#include "common/base/utf8.h"
#include "common/etcd/etcd_version.h"
#include "common/etcd/metadata.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/outcome.h"
#include "common/limits/resource_limits.h"
#include "etcd/maintenance.pb.h"
#include "services/api/call/call.h"
#include "services/api/call/call_audit.h"
#include "services/api/call/call_load.h"
#include "services/api/call/shard_steps.h"
#include "services/api/call/sharded_calls.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/wire/error_table.h"
#include "services/replication/interface/sharding.h"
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

// Returns whether the caller takes this member for all shards, because it has reached the member
// through a balancer without naming a shard.
bool StandsForAllShards(const Call& call) {
  return call.is_balanced() && call.is_sharded() && call.Metadata(etcd::kShardKey).empty();
}

// A client of a balancer cannot ask the other members, so one member's status must not hide them.
void AddAbsentMembers(const Call& call, const cluster::NodeStatus& status,
                      pb::StatusResponse& response) {
  for (const cluster::Member& member : status.members) {
    // The versions of a member are known only while there is a connection to it.
    const bool is_connected = member.id == status.self || member.supported_versions.is_known();
    if (is_connected && !member.has_dropped_out) continue;
    response.add_errors(absl::StrCat("synod: member ",
                                     member.name.empty() ? HexId(member.id) : member.name,
                                     is_connected ? " has dropped out" : " is unreachable"));
  }

  const cluster::Sharding* const sharding = call.backend().sharding();
  if (!StandsForAllShards(call) || sharding == nullptr) return;
  const shardpb::Report report = sharding->report().value_or(shardpb::Report());
  for (const shardpb::Report::ShardState& shard : report.shards()) {
    if (!shard.error().empty())
      response.add_errors(absl::StrCat("synod: shard ", shard.name(), " is unavailable"));
  }
}

// Defragment and the hashes apply to one member. Through a balancer, their success would pass for
// that of the whole cluster. `command` is the equivalent in synodctl. The caller must be
// authorized, because the error lists the members.
absl::Status CheckCoversAllMembers(const Call& call, absl::string_view command) {
  if (!call.is_balanced()) return absl::OkStatus();
  const std::vector<cluster::Member> members = call.backend().Status().members;
  if (members.size() == 1 && !StandsForAllShards(call)) return absl::OkStatus();

  std::vector<std::string> urls;
  for (const cluster::Member& member : members) {
    if (!member.client_urls.empty()) urls.push_back(member.client_urls.front());
  }
  const bool lists_all = urls.size() == members.size() && !StandsForAllShards(call);
  return absl::FailedPreconditionError(absl::StrCat(
      "synod: through a balancer, this call would reach only one member; run `synodctl ", command,
      " --cluster`", lists_all ? ", or use --endpoints=" + absl::StrJoin(urls, ",") : ""));
}

pb::StatusResponse DescribeMember(const Call& call, const kv::ReadView& view) {
  pb::StatusResponse response;
  const cluster::NodeStatus status = call.backend().Status();
  response.set_version(kEtcdVersion);
  if (!status.leader) {
    response.add_errors(std::string(MessageOf(etcd::Error::kNoLeader)));
  }
  for (const cluster::Member& member : status.members) {
    if (member.id == status.self) response.set_islearner(member.non_voting);
  }
  response.set_storageversion(kEtcdVersion);
  const cluster::DatabaseSize size = call.backend().Size();
  response.set_dbsize(static_cast<int64_t>(size.bytes));
  response.set_dbsizeinuse(static_cast<int64_t>(size.in_use_bytes));
  response.set_dbsizequota(static_cast<int64_t>(status.db_size_quota_bytes));
  response.set_leader(status.leader.value());
  response.set_raftindex(status.chosen.value());
  response.set_raftterm(status.ballot_round);
  response.set_raftappliedindex(status.applied.value());
  for (const kv::Alarm& alarm : view.alarms().List(kv::AlarmType::kNone))
    response.add_errors(FormatAlarm(alarm));
  if (status.damage.is_state_damaged || status.damage.lost_values > 0 ||
      status.damage.has_damaged_files) {
    response.add_errors("synod: member is damaged; run synodctl doctor");
  }
  if (status.drop_out_cause)
    response.add_errors("synod: member has dropped out; run synodctl doctor");
  if (const absl::Status stop = CheckNotStopped(view); !stop.ok())
    response.add_errors(std::string(stop.message()));
  if (call.is_balanced()) AddAbsentMembers(call, status, response);
  response.mutable_downgradeinfo();  // Always empty because downgrades are not supported.
  call.FillHeader(view.revision(), response.mutable_header());
  return response;
}

// Clients learn the current revision from Status, but it must also work without a quorum.
void MemberStatus(Call& call, const pb::StatusRequest&) {
  TryToCatchUp(call, [&call] {
    // The database size depends on all files, so the read runs on a thread pool.
    call.Read({.access = kv::RequiredAccessFor(kv::ListMembersAction()),
               .linearizable = false,
               .kind = ReadKind::kRange},
              [&call](const kv::ReadView& view) {
                call.Complete(DescribeMember(call, view), view.revision());
              });
  });
}

void RespondWithAlarms(Call& call, const pb::AlarmRequest& request, const kv::AlarmResponse& alarms,
                       kv::Revision revision) {
  pb::AlarmResponse response;
  for (const kv::Alarm& alarm : alarms.alarms) FillAlarm(alarm, *response.add_alarms());
  RespondForWholeCluster(call, request, std::move(response), revision);
}

// As in etcd, the member ID is not validated, so a caller may activate or deactivate an alarm for
// any member. GET returns the alarms of all members. Deactivating an inactive alarm returns an
// empty response.
void Alarm(Call& call, const pb::AlarmRequest& request) {
  if (!pb::AlarmRequest::AlarmAction_IsValid(request.action()) ||
      !pb::AlarmType_IsValid(request.alarm()))
    return call.Fail(ToStatus(etcd::Error::kUnknownAlarm));
  const auto type = static_cast<kv::AlarmType>(request.alarm());  // The enum values match etcd's.

  // GET is linearizable to match etcd, which sends it through the Raft log.
  if (request.action() == pb::AlarmRequest::GET) {
    return call.Read({.access = kv::RequiredAccessFor(kv::ListMembersAction())},
                     [&call, &request, type](const kv::ReadView& view) {
                       RespondWithAlarms(call, request, {view.alarms().List(type)},
                                         view.revision());
                     });
  }

  const bool activates = request.action() == pb::AlarmRequest::ACTIVATE;
  kv::AlarmRequest change;
  change.action = activates ? kv::AlarmAction::kActivate : kv::AlarmAction::kDeactivate;
  change.alarm = {NodeId(request.memberid()), type};
  call.Write(change, [=, &call, &request](const absl::StatusOr<kv::Result>& result) {
    if (!result.ok()) return call.Fail(result.status());
    const auto& changed = std::get<kv::AlarmResponse>(result->response);
    if (activates && type != kv::AlarmType::kNone && changed.alarms.empty())
      call.RecordLimit(Limit::kAlarms);
    RespondWithAlarms(call, request, changed, result->revision);
  });
}

void AuditAlarm(const pb::AlarmRequest& request, AuditDetails& details) {
  details.is_query = request.action() == pb::AlarmRequest::GET;  // Health checks do this often.
  details.AddMember(request.memberid());
  details.Add("alarm", pb::AlarmType_Name(request.alarm()));
  details.Add("change", pb::AlarmRequest::AlarmAction_Name(request.action()));
}

// Unlike in etcd, defragmentation does not block reads or writes. It stops if the client
// disconnects, so clients should use a long timeout. As in etcd, the response has no header.
void Defragment(Call& call, const pb::DefragmentRequest&) {
  // This also keeps a shutdown from waiting for the defragmentation to finish.
  const auto is_abandoned = std::make_shared<std::atomic<bool>>(false);
  call.OnAbandon([is_abandoned] { is_abandoned->store(true); });

  call.Authorize({.access = AdminAccess()}, [&call, is_abandoned] {
    if (const absl::Status status = CheckCoversAllMembers(call, "defrag"); !status.ok())
      return call.Fail(status);
    call.backend().Defragment(is_abandoned, [&call](const absl::Status& status) {
      if (!status.ok())
        return call.Fail({status.code(), absl::StrCat("synod: ", status.message())});
      call.Complete(pb::DefragmentResponse(), call.backend().View()->revision());
    });
  });
}

// Members with consistent data return the same hash for the same revision and compact_revision. The
// hash cannot be compared with one computed by etcd. The scan stops if the client disconnects.
ReadOptions HashOptions() {
  return {.access = AdminAccess(), .linearizable = false, .kind = ReadKind::kFullScan};
}

// Unlike the periodic check for corruption, a client waits for this hash, so several threads
// decompress the values.
kv::ReadResult<kv::HashResponse> HashForClient(Call& call, const kv::ReadView& view,
                                               kv::Revision revision) {
  constexpr int kMaxHashThreads = 4;
  const int threads = std::min(ResourceLimits::ForProcess().cpus, kMaxHashThreads);
  return kv::HashStore(view, revision, call.reader().limits(), kv::LostValues::kFail,
                       static_cast<size_t>(threads));
}

void Hash(Call& call, const pb::HashRequest&) {
  call.Read(HashOptions(), [&call](const kv::ReadView& view) {
    if (const absl::Status status = CheckCoversAllMembers(call, "endpoint hashkv"); !status.ok())
      return call.Fail(status);
    const auto result = HashForClient(call, view, /*revision=*/0);
    if (!result) return call.reader().FailOrRestart(result.error());
    pb::HashResponse response;
    response.set_hash(result->hash);
    call.Respond(std::move(response), view.revision());
  });
}

void HashKv(Call& call, const pb::HashKVRequest& request) {
  call.Read(HashOptions(), [&call, &request](const kv::ReadView& view) {
    if (const absl::Status status = CheckCoversAllMembers(call, "endpoint hashkv"); !status.ok())
      return call.Fail(status);
    const auto result = HashForClient(call, view, request.revision());
    if (!result) return call.reader().FailOrRestart(result.error());
    pb::HashKVResponse response;
    response.set_hash(result->hash);
    response.set_compact_revision(result->compact_revision);
    response.set_hash_revision(result->revision);
    call.Respond(std::move(response), view.revision());
  });
}

// As in etcd, the request must be sent to the leader, and the response is empty.
void MoveLeader(Call& call, const pb::MoveLeaderRequest& request) {
  const auto respond = [&call](cluster::TransferOutcome outcome) {
    switch (outcome) {
      case cluster::TransferOutcome::kDone:
        return call.Complete(pb::MoveLeaderResponse(), call.backend().View()->revision());
      case cluster::TransferOutcome::kNotLeader:
        return call.Fail(ToStatus(etcd::Error::kNotLeader));
      case cluster::TransferOutcome::kBadTransferee:
        return call.Fail(ToStatus(etcd::Error::kBadLeaderTransferee));
      case cluster::TransferOutcome::kTimeout:
        return call.Fail(ToStatus(group::Failure::kTimeout));
    }
  };
  call.Authorize({.access = AdminAccess()}, [&call, &request, respond] {
    call.backend().MoveLeader(NodeId(request.targetid()), call.deadline().value(), respond);
  });
}

void AuditMoveLeader(const pb::MoveLeaderRequest& request, AuditDetails& details) {
  details.AddMember(request.targetid());
}

// etcd downgrades by one minor version at a time.
absl::Status ValidateDowngradeTarget(const std::string& version) {
  const std::vector<std::string> parts = absl::StrSplit(version, absl::MaxSplits('.', 3));
  int numbers[3] = {};
  bool is_valid = parts.size() == 2 || parts.size() == 3;
  for (size_t i = 0; is_valid && i < parts.size(); ++i)
    is_valid = absl::SimpleAtoi(parts[i], &numbers[i]);
  if (!is_valid) return ToStatus(etcd::Error::kBadDowngradeFormat);
  const bool is_supported = numbers[0] == kEtcdMajor && numbers[1] == kEtcdMinor - 1;
  return is_supported ? absl::OkStatus() : ToStatus(etcd::Error::kBadDowngradeTarget);
}

// Handles the VALIDATE and CANCEL actions as etcd does. ENABLE always fails, because Synod's
// storage format differs from etcd's.
void Downgrade(Call& call, const pb::DowngradeRequest& request) {
  const bool is_validation = request.action() == pb::DowngradeRequest::VALIDATE;
  call.Authorize({.access = AdminAccess(), .linearizable = !is_validation}, [&call, &request] {
    if (!pb::DowngradeRequest::DowngradeAction_IsValid(request.action()))
      return call.Fail(ToStatus(etcd::Error::kUnknownMethod));
    if (request.action() != pb::DowngradeRequest::CANCEL) {
      if (auto status = ValidateDowngradeTarget(request.version()); !status.ok())
        return call.Fail(status);
    }
    if (request.action() == pb::DowngradeRequest::ENABLE) {
      return call.Fail(
          absl::FailedPreconditionError("synod: downgrade is not supported; copy the keys to an "
                                        "etcd cluster of the target version"));
    }

    pb::DowngradeResponse response;
    response.set_version(absl::StrCat(kEtcdMajor, ".", kEtcdMinor));
    call.Respond(std::move(response), call.backend().View()->revision());
  });
}

// A backup starts with a linearizable read so that it includes all acknowledged writes. If the
// caller accepts stale data, the member waits only this long before it sends its local state.
constexpr absl::Duration kStaleBackupReadTimeout = absl::Seconds(2);

constexpr absl::Duration kBackupPermitRetryInterval = absl::Seconds(1);

// Installers recover a lost quorum from the survivor's `etcdctl snapshot save`, which cannot ask
// for stale data. An operator asks on its behalf with this file in the data directory. A flag would
// need a restart, after which a member without a quorum serves nothing. The request expires, so
// that a forgotten file does not affect the backups during a later outage.
constexpr char kStaleBackupRequestFile[] = "allow-stale-backup";
constexpr std::chrono::hours kStaleBackupRequestLifetime{1};

bool IsStaleBackupRequested(const std::filesystem::path& data_dir) {
  std::error_code error;
  const auto time = std::filesystem::last_write_time(data_dir / kStaleBackupRequestFile, error);
  return !error &&
         std::chrono::abs(std::chrono::file_clock::now() - time) < kStaleBackupRequestLifetime;
}

absl::Status NoQuorumForBackupError(absl::string_view other_remedy = "") {
  // etcdctl would retry UNAVAILABLE indefinitely. The outcome lets a balancer try another member,
  // which may still be in contact with a quorum.
  return rpc::WithOutcome(absl::FailedPreconditionError(absl::StrCat(
                              "synod: no quorum, so a backup might lack acknowledged writes (use "
                              "`synodctl snapshot save --force` to accept that",
                              other_remedy, ")")),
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

  bool is_audited() const override { return true; }

 private:
  enum class Phase : uint8_t { kWaiting, kWorking, kEnded };  // kWorking: a worker is active.

  bool allows_stale() const { return Metadata(etcd::kAllowStaleKey) == "true"; }

  void Reject(const absl::Status& status) override { End(status); }
  void OnMessage(absl::string_view) override {}

  void OnHalfClose() override {
    if (!IsUtf8(Metadata(etcd::kClientApiVersionKey))) {
      return End(ToStatus(etcd::Error::kInvalidClientApiVersion));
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
      if (failure == group::Failure::kNone || allows_stale()) return AcquireBackupPermit();
      if (!IsQuorumUnavailable(failure)) return End(ToStatus(failure));
      if (!may_be_installer()) return End(NoQuorumForBackupError());
      needs_stale_request_ = true;  // A worker checks that, because it reads the disk.
      AcquireBackupPermit();
    });
  }

  // See kStaleBackupRequestFile. Only etcd's Go client sends this metadata.
  bool may_be_installer() const {
    return HasMetadata(etcd::kClientApiVersionKey) && !is_balanced() && !is_sharded();
  }

  // Counts this call against the limit on concurrent backups and schedules the copy. Authorization
  // is checked first, so that unauthorized callers cannot use up the limit.
  void AcquireBackupPermit() {
    const absl::Status auth_status = AuthorizeBackup(*backend().View());
    if (!auth_status.ok()) return End(auth_status);
    if (!allows_stale() && (environment().has_diverged ||
                            backend().View()->alarms().HasDiverged(environment().self))) {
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
    if (needs_stale_request_) {
      if (!IsStaleBackupRequested(options().backups.dir)) {
        return End(NoQuorumForBackupError(absl::StrCat(
            ", or touch the file ", kStaleBackupRequestFile, " in this member's data directory")));
      }
      if (Logger* const logger = options().logger)
        logger->Warn("sending a backup without a quorum; it may lack acknowledged writes");
    }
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
    } else if (absl::IsUnavailable(error) && sharded_backup_) {  // See NoQuorumForBackupError().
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
  bool needs_stale_request_ = false;  // There is no quorum, and the caller may be an installer.
  std::unique_ptr<etcd_snapshot::BackupStream> stream_;

  absl::Mutex mutex_;
  Phase phase_ ABSL_GUARDED_BY(mutex_) = Phase::kWaiting;
};

}  // namespace

void RegisterMaintenanceService(const CallRegistry& calls) {
  using enum Method;
  calls.Add(kStatus, MemberStatus);
  calls.Add(kAlarm, Alarm, {.audit = AuditAlarm});
  calls.Add(kDefragment, Defragment, {.audit = AuditWithoutDetails});
  calls.Add(kHash, Hash);
  calls.Add(kHashKv, HashKv);
  calls.Add(kMoveLeader, MoveLeader, {.audit = AuditMoveLeader});
  calls.Add(kDowngrade, Downgrade);
  calls.AddStream<SnapshotCall>(kSnapshot);
}

}  // namespace synod::api
