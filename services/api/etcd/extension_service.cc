// Implements Synod's extensions of etcd's API. A balancer uses them to obtain sessions for
// exactly-once writes. synodctl uses them to finalize an upgrade, report a backup and trace a
// write. The console uses them to show the growth of the database.
#include <algorithm>
#include <string>
#include <variant>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/random.h"
#include "services/api/call/call.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/telemetry/write_trace.h"
#include "services/api/wire/error_table.h"
#include "services/replication/interface/upgrade_readiness.h"
#include "services/store/kv/metadata_reads.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::api {
namespace {

// Admission has already authenticated the caller.
void Identify(Call& call, const cluster::v1::IdentifyRequest&) {
  cluster::v1::IdentifyResponse response;
  response.set_user(call.authorizer().admitted_principal().user);
  call.Complete(response, call.backend().View()->revision());
}

void OpenSession(Call& call, const cluster::v1::OpenSessionRequest&) {
  const auto secret = static_cast<int64_t>(RandomNumber());
  call.Write(kv::OpenSessionRequest{secret},
             [&call, secret](const absl::StatusOr<kv::Result>& result) {
               if (!result.ok()) return call.Fail(result.status());
               cluster::v1::OpenSessionResponse response;
               response.set_id(std::get<kv::OpenSessionResponse>(result->response).id);
               response.set_secret(secret);
               call.Complete(response, result->revision);
             });
}

// Precondition: !readiness.is_ready().
absl::Status UpgradeNotReadyError(const cluster::UpgradeReadiness& readiness) {
  const bool is_outdated = readiness.outdated != nullptr;
  const cluster::Member& member = is_outdated ? *readiness.outdated : *readiness.unreachable;
  return absl::FailedPreconditionError(
      absl::StrCat("synod: cannot raise the cluster version to ", readiness.target, ": member ",
                   member.name.empty() ? absl::StrCat(absl::Hex(member.id.value())) : member.name,
                   is_outdated ? absl::StrCat(" supports at most version ",
                                              member.supported_versions.max, "; upgrade it first")
                               : " is unreachable; start it or remove it from the cluster"));
}

// Any member can serve the call, because every member is connected to all the others.
void FinalizeUpgrade(Call& call, const cluster::v1::FinalizeUpgradeRequest&) {
  const auto respond = [&call](kv::ClusterVersion version, kv::Revision revision) {
    cluster::v1::FinalizeUpgradeResponse response;
    response.set_cluster_version(version);
    call.Complete(response, revision);
  };

  // The linearizable check also brings the member list up to date.
  call.Authorize({.access = AdminAccess()}, [&call, respond] {
    const cluster::NodeStatus status = call.backend().Status();
    const cluster::UpgradeReadiness readiness = cluster::CheckUpgradeReadiness(status.members);
    if (const auto view = call.backend().View(); view->cluster_version() >= readiness.target)
      return respond(view->cluster_version(), view->revision());
    if (!readiness.is_ready()) return call.Fail(UpgradeNotReadyError(readiness));

    call.Write(kv::RaiseClusterVersionRequest{readiness.target},
               [&call, respond](const absl::StatusOr<kv::Result>& result) {
                 if (!result.ok()) return call.Fail(result.status());
                 respond(std::get<kv::RaiseClusterVersionResponse>(result->response).version,
                         result->revision);
               });
  });
}

void RecordBackup(Call& call, const cluster::v1::RecordBackupRequest& request) {
  call.Authorize({.access = AdminAccess()}, [&call, &request] {
    if (request.revision() < (request.is_continuous() ? 0 : 1)) {
      return call.Fail(absl::InvalidArgumentError(absl::StrCat(
          "synod: invalid backup revision ", request.revision(), "; must be positive")));
    }
    const kv::BackupRecord record{
        .unix_time_ms = absl::ToUnixMillis(call.environment().ClusterTime()),
        .revision = request.revision()};
    call.Write(kv::RecordBackupRequest{record, request.is_continuous()},
               [&call](const absl::StatusOr<kv::Result>& result) {
                 if (!result.ok()) return call.Fail(result.status());
                 call.Complete(cluster::v1::RecordBackupResponse(), result->revision);
               });
  });
}

void AuditRecordBackup(const cluster::v1::RecordBackupRequest& request, AuditDetails& details) {
  details.Add("revision", absl::StrCat(request.revision()));
}

// Collects the times of the call's write from the other members. Blocks while it waits for them.
void RespondWithTrace(Call& call, absl::Duration vote_wait, const RequestProgress& progress,
                      const absl::Status& write_status) {
  constexpr absl::Duration kMaxVoteWait = absl::Seconds(10);
  static constexpr absl::Duration kVotePollInterval = absl::Milliseconds(10);
  cluster::Backend& backend = call.backend();
  const MonotonicTime deadline = call.deadline().client_deadline();
  const MonotonicTime wait_end =
      progress.finished + std::min({vote_wait, kMaxVoteWait, (deadline - progress.finished) / 2});
  const auto wait_for_votes = [&] {
    if (!write_status.ok() || call.cancelled() || call.environment().stopping ||
        backend.Now() >= wait_end)
      return false;
    absl::SleepFor(kVotePollInterval);
    return true;
  };

  cluster::v1::TraceWriteResponse response =
      CollectWriteTrace(progress, {.status = backend.Status(),
                                   .timeline = &backend.timeline(),
                                   .fetch = call.options().fetch_slot_times,
                                   .now = [&backend] { return backend.Now(); },
                                   .wait_for_votes = wait_for_votes,
                                   .deadline = deadline});
  response.set_error(std::string(write_status.message()));
  call.Complete(response, backend.View()->revision());
}

void TraceWrite(Call& call, const cluster::v1::TraceWriteRequest& request) {
  const auto on_written = [&call, &request](const absl::StatusOr<kv::Result>& result) {
    // The trace of a write that timed out shows where the write stalled.
    const RequestProgress progress = call.Progress();
    const group::Failure failure = progress.write ? progress.write->failure : group::Failure::kNone;
    const bool timed_out =
        failure == group::Failure::kTimeout || failure == group::Failure::kTimeoutLeaderFailed;
    if (!result.ok() && !timed_out) return call.Fail(result.status());

    const auto collect = [&call, &request, progress, status = result.status()] {
      RespondWithTrace(call, absl::Milliseconds(request.wait_ms()), progress, status);
    };
    if (!call.environment().trace_pool.Post(call.client(), collect))
      call.FailWith(group::Failure::kOverloaded);
  };

  // A linearizable check would add a round trip that an ordinary write does not have.
  call.Authorize({.access = AdminAccess(), .linearizable = false},
                 [&call, on_written] { call.Write(kv::TxnRequest(), on_written); });
}

void Growth(Call& call, const cluster::v1::GrowthRequest&) {
  // Computing the size inspects all files, so it runs on the threads for range reads.
  const ReadOptions options{
      .access = AdminAccess(), .linearizable = false, .kind = ReadKind::kRange};
  call.Read(options, [&call](const kv::ReadView& view) {
    const kv::ReadResult<kv::BackupRecord> backup = kv::LastBackup(view);
    if (!backup) return call.Fail(ToStatus(backup.error()));

    cluster::v1::GrowthResponse response;
    response.set_backup_time_ms(backup->unix_time_ms);
    response.set_backup_revision(backup->revision);
    if (call.options().append_size_history) call.options().append_size_history(response);
    response.add_samples()->set_bytes(call.backend().Size().bytes);
    response.set_quota_bytes(call.backend().Status().db_size_quota_bytes);
    if (const auto* state = view.shard_state()) {
      for (const auto& shard : state->map().shards()) response.add_shards(shard.name());
    }
    call.Complete(response, view.revision());
  });
}

}  // namespace

void RegisterExtensionMethods(const CallRegistry& calls) {
  using enum Method;
  calls.Add(kIdentify, Identify);
  calls.Add(kOpenSession, OpenSession);
  calls.Add(kFinalizeUpgrade, FinalizeUpgrade, {.audit = AuditWithoutDetails});
  calls.Add(kRecordBackup, RecordBackup, {.audit = AuditRecordBackup});
  calls.Add(kTraceWrite, TraceWrite);
  calls.Add(kGrowth, Growth);
}

}  // namespace synod::api
