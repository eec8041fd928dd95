#include "services/sharding/calls/sharded_backup.h"

#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/status_macros.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/shard/import_key.h"

namespace synod::sharding {
namespace {

constexpr size_t kBackupPageBytes = 1 << 20;
// Several renewals fit in the lifetime of a pin (see scan_service.cc), so losing one is harmless.
constexpr absl::Duration kPinRenewalInterval = absl::Seconds(5);
constexpr absl::Duration kBackupQueueRetryInterval = absl::Milliseconds(100);
constexpr absl::Duration kStaleLeaseReadTimeout = absl::Seconds(2);
constexpr int kMaxBackupAttempts = 3;

}  // namespace

ShardedBackup::ShardedBackup(const api::AdmittedCall* call, GatherBudgets* budgets, Options options)
    : call_(*call),
      options_(std::move(options)),
      scan_(call, budgets,
            {.keys = {std::string(1, '\0'), ""},
             .on_error = [this](const absl::Status& status) { OnError(status); }}) {}

void ShardedBackup::Start() {
  RenewPinsLater();
  Open();
}

void ShardedBackup::RenewPinsLater() {
  renewal_timer_ = call_.loop().AddTimer(kPinRenewalInterval, [this] {
    scan_.RenewPins();
    RenewPinsLater();
  });
}

// The leases are read after the shards have pinned their views. A lease that a key refers to has
// therefore been granted, and is missing only if it has ended.
void ShardedBackup::Open() {
  const auto on_readable = [this](group::Failure failure) {
    if (failure != group::Failure::kNone && !options_.allow_stale)
      return OnError(api::ToStatus(failure));
    ++attempts_;
    PostToWorker([this] {
      const auto& [dir, reserve_bytes] = call_.options().backups;
      builder_.reset();
      root_view_ = call_.backend().View();
      builder_.emplace(
          etcd_snapshot::SortedRecords::Options{.dir = dir, .reserve_bytes = reserve_bytes},
          options_.exact_revision ? nullptr : root_view_.get());
      absl::Status status = builder_->AddClusterUuid(call_.backend().Status().cluster_uuid);
      status.Update(builder_->AddShardMap(api::ShardMapOf(*root_view_).SerializeAsString()));
      ContinueOnLoop(status.ok() ? builder_->AddLeasesAndAuth(*root_view_) : status);
    });
  };
  const kv::Revision newest = options_.allow_stale ? ShardScan::kUnaligned : ShardScan::kAligned;
  const kv::Revision revision = options_.is_revision_fixed() ? *options_.exact_revision : newest;
  scan_.Open(revision, shardpb::ScanRequest::CHECK, /*pin=*/true, [this, on_readable] {
    const absl::Duration timeout =
        options_.allow_stale ? kStaleLeaseReadTimeout : call_.options().request_timeout;
    call_.read_gate().Await(call_.client(), call_.backend().Now() + timeout, on_readable);
  });
}

void ShardedBackup::CopyNextPage() {
  if (scan_.at_end()) return Finish(absl::OkStatus());
  scan_.Next(shardpb::ScanRequest::BACKUP, /*limit=*/0, kBackupPageBytes,
             [this](shardpb::ScanResponse response) {
               const auto page = std::make_shared<shardpb::ScanResponse>(std::move(response));
               PostToWorker([this, page] { ContinueOnLoop(AddPage(*page)); });
             });
}

void ShardedBackup::ContinueOnLoop(const absl::Status& status) {
  call_.loop().Post([this, status] {
    if (!status.ok()) return Finish(status);
    CopyNextPage();
  });
}

absl::Status ShardedBackup::AddPage(const shardpb::ScanResponse& page) {
  for (const shardpb::Import::Key& key : page.keys()) {
    RETURN_IF_ERROR(builder_->AddVersion(key.key(), kv::FromImportKey(key)));
  }
  kv::SkippedKeys& skipped = builder_->skipped_keys();
  for (const std::string& key : page.skipped_keys()) skipped.keys.push_back(key);
  for (const auto& span : page.skipped_spans())
    skipped.ranges.push_back({span.lower(), span.upper()});
  return absl::OkStatus();
}

void ShardedBackup::OnError(const absl::Status& status) {
  if (absl::IsOutOfRange(status) && !options_.is_revision_fixed() && attempts_ < kMaxBackupAttempts)
    return Open();
  const absl::string_view cause = absl::StripPrefix(status.message(), "synod: ");
  if (!absl::IsUnavailable(status) || options_.is_revision_fixed())
    return Finish({status.code(), cause});
  Finish(absl::UnavailableError(absl::StrCat(
      cause, options_.allow_stale
                 ? " (a backup needs a running member of every shard)"
                 : " (`synodctl snapshot save --force` needs only one member per shard)")));
}

void ShardedBackup::Finish(const absl::Status& status) {
  call_.loop().CancelTimer(*renewal_timer_);
  scan_.ReleasePins();
  // Even after an error, because deleting the temporary file may be slow.
  PostToWorker([this, status, done = options_.done] {
    auto result = status.ok() ? builder_->Finish(scan_.revision(), options_.damaged_values,
                                                 [this] { return call_.cancelled(); })
                              : api::ShardedCalls::BackupResult(status);
    builder_.reset();
    root_view_.reset();
    done(std::move(result));
  });
}

void ShardedBackup::PostToWorker(std::function<void()> work) {
  if (call_.environment().full_scan_pool.Post(call_.client(), work)) return;
  call_.RecordLimit(Limit::kWorkQueue);
  call_.loop().AddTimer(kBackupQueueRetryInterval, [this, work] { PostToWorker(work); });
}

}  // namespace synod::sharding
