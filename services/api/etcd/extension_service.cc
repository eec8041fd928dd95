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
#include "services/replication/cluster/interface/upgrade_readiness.h"
#include "services/store/kv/metadata_reads.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::api {
namespace {

class IdentifyCall final
    : public UnaryCall<cluster::v1::IdentifyRequest, cluster::v1::IdentifyResponse> {
 public:
  using UnaryCall::UnaryCall;

 private:
  // Admission has already authenticated the caller.
  void Begin() override {
    response_.set_user(authorizer().admitted_principal().user);
    Complete(backend().View()->revision());
  }
};

class OpenSessionCall final
    : public UnaryCall<cluster::v1::OpenSessionRequest, cluster::v1::OpenSessionResponse> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override {
    response_.set_secret(static_cast<int64_t>(RandomNumber()));
    writer().Submit(kv::OpenSessionRequest{response_.secret()});
  }

  void OnApplied(kv::Result result) override {
    response_.set_id(std::get<kv::OpenSessionResponse>(result.response).id);
    Complete(result.revision);
  }
};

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
class FinalizeUpgradeCall final
    : public UnaryCall<cluster::v1::FinalizeUpgradeRequest, cluster::v1::FinalizeUpgradeResponse> {
 public:
  using UnaryCall::UnaryCall;

 private:
  // The linearizable read also brings the member list up to date.
  void Begin() override { reader().Authorize(/*linearizable=*/true); }

  void OnAuthorized() override {
    const cluster::NodeStatus status = backend().Status();
    const cluster::UpgradeReadiness readiness = cluster::CheckUpgradeReadiness(status.members);
    if (const auto view = backend().View(); view->cluster_version() >= readiness.target) {
      return Succeed(view->cluster_version(), view->revision());
    }
    if (!readiness.is_ready()) return Fail(UpgradeNotReadyError(readiness));
    writer().Submit(kv::RaiseClusterVersionRequest{readiness.target});
  }

  void OnApplied(kv::Result result) override {
    Succeed(std::get<kv::RaiseClusterVersionResponse>(result.response).version, result.revision);
  }

  void Succeed(kv::ClusterVersion version, kv::Revision revision) {
    response_.set_cluster_version(version);
    Complete(revision);
  }
};

class RecordBackupCall final
    : public UnaryCall<cluster::v1::RecordBackupRequest, cluster::v1::RecordBackupResponse> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override { reader().Authorize(/*linearizable=*/true); }

  void OnAuthorized() override {
    if (request_.revision() < (request_.is_continuous() ? 0 : 1)) {
      return Fail(absl::InvalidArgumentError(absl::StrCat(
          "synod: invalid backup revision ", request_.revision(), "; must be positive")));
    }
    writer().Submit(
        kv::RecordBackupRequest{{.unix_time_ms = absl::ToUnixMillis(environment().ClusterTime()),
                                 .revision = request_.revision()},
                                request_.is_continuous()});
  }

  void OnApplied(kv::Result result) override { Complete(result.revision); }
};

class TraceWriteCall final
    : public UnaryCall<cluster::v1::TraceWriteRequest, cluster::v1::TraceWriteResponse> {
 public:
  using UnaryCall::UnaryCall;

 private:
  static constexpr absl::Duration kMaxVoteWait = absl::Seconds(10);
  static constexpr absl::Duration kVotePollInterval = absl::Milliseconds(10);

  // Authorizes against the local state, because a linearizable read would add a round trip that an
  // ordinary write does not have.
  void Begin() override { reader().Authorize(/*linearizable=*/false); }
  void OnAuthorized() override { writer().Submit(kv::TxnRequest()); }
  void OnApplied(kv::Result) override { PostCollection(absl::OkStatus()); }

  // The trace of a write that timed out shows where the write stalled.
  void Fail(const absl::Status& status) override {
    const std::optional<WriteProgress> write = Progress().write;
    const bool timed_out = write && (write->failure == group::Failure::kTimeout ||
                                     write->failure == group::Failure::kTimeoutLeaderFailed);
    if (timed_out) return PostCollection(status);
    Call::Fail(status);
  }

  void PostCollection(const absl::Status& status) {
    const bool posted = environment().trace_pool.Post(
        client(), [this, status, progress = Progress()] { Collect(progress, status); });
    if (posted) return;
    RecordLimit(Limit::kWorkQueue);
    Call::Fail(deadline().FailureToStatus(group::Failure::kOverloaded));
  }

  void Collect(const RequestProgress& progress, const absl::Status& status) {
    const MonotonicTime wait_end =
        progress.finished + std::min({absl::Milliseconds(request_.wait_ms()), kMaxVoteWait,
                                      (deadline().client_deadline() - progress.finished) / 2});
    const auto wait_for_votes = [&] {
      if (!status.ok() || cancelled() || environment().stopping || backend().Now() >= wait_end) {
        return false;
      }
      absl::SleepFor(kVotePollInterval);
      return true;
    };
    response_ = CollectWriteTrace(progress, {.status = backend().Status(),
                                             .timeline = &backend().timeline(),
                                             .fetch = options().fetch_slot_times,
                                             .now = [this] { return backend().Now(); },
                                             .wait_for_votes = wait_for_votes,
                                             .deadline = deadline().client_deadline()});
    response_.set_error(std::string(status.message()));
    Complete(backend().View()->revision());
  }
};

class GrowthCall final : public UnaryCall<cluster::v1::GrowthRequest, cluster::v1::GrowthResponse> {
 public:
  using UnaryCall::UnaryCall;

 private:
  // Computing the size inspects all files, so it runs on the threads for range reads.
  void Begin() override { reader().Start(/*linearizable=*/false, ReadKind::kRange); }

  void Read(const kv::ReadView& view) override {
    const kv::ReadResult<kv::BackupRecord> backup = kv::LastBackup(view);
    if (backup.error != kv::Error::kNone) return Fail(ToStatus(backup.error));
    response_.set_backup_time_ms(backup.response.unix_time_ms);
    response_.set_backup_revision(backup.response.revision);
    if (options().append_size_history) options().append_size_history(response_);
    response_.add_samples()->set_bytes(backend().Size().bytes);
    response_.set_quota_bytes(backend().Status().db_size_quota_bytes);
    if (const auto* state = view.shard_state()) {
      for (const auto& shard : state->map().shards()) response_.add_shards(shard.name());
    }
    Complete(view.revision());
  }
};

}  // namespace

void RegisterExtensionMethods(const CallRegistry& calls) {
  using enum Method;
  calls.Add<IdentifyCall>(kIdentify);
  calls.Add<OpenSessionCall>(kOpenSession);
  calls.Add<FinalizeUpgradeCall>(kFinalizeUpgrade);
  calls.Add<RecordBackupCall>(kRecordBackup);
  calls.Add<TraceWriteCall>(kTraceWrite);
  calls.Add<GrowthCall>(kGrowth);
}

}  // namespace synod::api
