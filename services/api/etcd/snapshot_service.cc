// Implements the Maintenance/Snapshot RPC, which streams an online backup.
//
// A worker from a thread pool first copies the store. Whenever a chunk has been sent, a worker
// produces the next one. A slow client therefore ties up some memory and the disk space for the
// copy, but it does not block a thread.
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "common/base/utf8.h"
#include "common/etcd/metadata.h"
#include "common/etcd/outcome.h"
#include "common/grpc/message_reader.h"
#include "etcd/maintenance.pb.h"
#include "services/api/call/admitted_call.h"
#include "services/api/call/call_audit.h"
#include "services/api/core/error_table.h"
#include "services/api/etcd/etcd_services.h"
#include "services/backup/backup_stream.h"

namespace synod::api {
namespace {

// A backup starts with a linearizable read so that it includes all acknowledged writes. If the
// caller accepts stale data, the member waits only this long before it sends its local state.
constexpr absl::Duration kStaleBackupReadTimeout = absl::Seconds(2);

absl::Status BackupReadError(group::Failure failure) {
  if (!IsQuorumUnavailable(failure)) return ToStatus(failure);
  // etcdctl would retry UNAVAILABLE indefinitely. The outcome lets a balancer try another member,
  // which may still be in contact with a quorum.
  return etcd::WithOutcome(absl::FailedPreconditionError(
                               "synod: no quorum, so a backup might lack acknowledged writes (use "
                               "`synodctl snapshot save --force` to accept that)"),
                           etcd::Reason::kIsolated, etcd::Execution::kNotExecuted);
}

class SnapshotCall final : public AdmittedCall {
 public:
  using AdmittedCall::AdmittedCall;

 private:
  enum class Phase : uint8_t { kWaiting, kWorking, kEnded };  // kWorking: a worker is active.

  void Reject(const absl::Status& status) override { End(status); }
  void OnMessage(absl::string_view) override {}
  bool AllowsSlowReader() const override { return true; }

  void OnHalfClose() override {
    if (!IsUtf8(Metadata(etcd::kClientApiVersionKey))) {
      return End(ToStatus(errors::kInvalidClientApiVersion));
    }
    if (options().backups.dir.empty()) {
      return End(absl::UnimplementedError("synod: this member has no backup directory configured"));
    }
    if (!TryStartWork()) return;
    const bool allow_stale = Metadata(etcd::kAllowStaleKey) == "true";
    const absl::Duration deadline =
        backend().Now() + (allow_stale ? kStaleBackupReadTimeout : options().request_timeout);
    read_gate().Await(client(), deadline, [this, allow_stale](group::Failure failure) {
      if (failure != group::Failure::kNone && !allow_stale) return End(BackupReadError(failure));
      AcquireBackupPermit();
    });
  }

  // Counts this call against the limit on concurrent backups and schedules the copy. Authorization
  // is checked first, so that unauthorized callers cannot use up the limit.
  void AcquireBackupPermit() {
    const absl::Status auth_status = AuthorizeBackup(*backend().View());
    if (!auth_status.ok()) return End(auth_status);
    backup_permit_.Reassign(client());
    if (!backup_permit_.Resize(1)) {
      return End(
          absl::ResourceExhaustedError("synod: too many backups are in progress; wait for one to "
                                       "finish or use another endpoint"));
    }
    Post(environment().full_scan_pool, [this] { CopyStore(); });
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
    if (!pool.Post(client(), std::move(work))) End(ToStatus(group::Failure::kOverloaded));
  }

  void CopyStore() {
    const std::shared_ptr<const kv::ReadView> view = backend().View();
    if (const absl::Status status = AuthorizeBackup(*view); !status.ok()) return End(status);
    revision_ = view->revision();
    const auto& [dir, reserve_bytes] = options().backups;
    auto stream = backup::BackupStream::Create(*view, {.dir = dir, .reserve_bytes = reserve_bytes},
                                               [this] { return cancelled(); });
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
    FillHeader(revision_, response.mutable_header());
    response.set_remaining_bytes(stream_->bytes_left());
    response.set_version(backup::kBackupVersion);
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
      error = etcd::WithOutcome(error, etcd::Reason::kUnavailable, etcd::Execution::kNotExecuted);
    }
    End(error);
  }

  // Finishes the call. The object may be destroyed by the time this returns.
  void End(const absl::Status& status) {
    AuditCall(*this, CallAuditOutcome(status, /*started=*/stream_ != nullptr), status);
    stream_.reset();
    backup_permit_.Resize(0);
    {
      absl::MutexLock lock(&mutex_);
      phase_ = Phase::kEnded;
    }
    HeaderList trailers;
    trailers.Add(etcd::kMemberKey, environment().name);
    Finish(status, std::move(trailers));
  }

  // Accessed only by the active worker.
  MemoryShare backup_permit_{&environment().backup_budget, client()};  // One unit per backup.
  kv::Revision revision_ = 0;
  std::unique_ptr<backup::BackupStream> stream_;

  absl::Mutex mutex_;
  Phase phase_ ABSL_GUARDED_BY(mutex_) = Phase::kWaiting;
};

}  // namespace

void RegisterSnapshotMethod(const CallRegistry& calls) {
  calls.Add<SnapshotCall>(Method::kSnapshot);
}

}  // namespace synod::api
