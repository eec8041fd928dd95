#include "services/store/kv/store_import.h"

#include <algorithm>

#include "common/base/status_macros.h"
#include "services/store/kv/dedup/table.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/standby/standby_record.h"

namespace synod::kv {
namespace {

constexpr size_t kImportBatchBytes = 4 << 20;
constexpr size_t kRecordOverheadBytes = 128;  // per record, in addition to its key and value

// A grant ID distinguishes successive leases that have the same lease ID (see lease/leases.h).
// Imported leases have distinct lease IDs, so they can share one grant ID.
constexpr int64_t kImportedGrantId = 1;

}  // namespace

absl::Status StoreImporter::Put(const KeyValueView& kv, uint32_t sub) {
  RETURN_IF_ERROR(EraseIfPresent(kv.key));
  Version version{.position = {kv.mod_revision, sub},
                  .create_revision = kv.create_revision,
                  .version = kv.version,
                  .lease = kv.lease,
                  .grant_id = kv.lease != 0 ? kImportedGrantId : 0,
                  .value = kv.value};
  writes().ImportValue(version, RulesOf(kImportedClusterVersion));
  writes().PutNewest(kv.key, nullptr, {version, {}});
  return MaybeWriteBatch(kv.key.size() + kv.value.size());
}

absl::Status StoreImporter::Delete(absl::string_view key) {
  RETURN_IF_ERROR(EraseIfPresent(key));
  return MaybeWriteBatch(key.size());
}

absl::Status StoreImporter::AddLease(const Lease& lease) {
  const LeaseRecord record{
      .id = lease.id,
      .grant_id = kImportedGrantId,
      .ttl = lease.ttl,
      .deadline_ms = std::clamp<int64_t>(lease.remaining_ttl, 0, kMaxLeaseTtl) * 1000};
  writes().PutMeta(LeaseKey(lease.id), EncodeLease(record));
  return MaybeWriteBatch(0);
}

absl::Status StoreImporter::SetAuthStore(const AuthStore& auth) {
  writes().PutMeta(kAuthKey, auth.Encode());
  return MaybeWriteBatch(0);
}

void StoreImporter::MakeStandby(int64_t auth_revision) {
  const StandbyState state{.phase = StandbyPhase::kFollowing, .auth_revision = auth_revision};
  writes().PutMeta(kStandbyKey, EncodeStandbyState(state));
}

WriteSet& StoreImporter::writes() {
  const WriteSet::Layout layout{.small_delete_bytes = options_.small_delete_bytes,
                                .small_value_threshold = options_.small_value_threshold};
  if (!writes_) {
    writes_.emplace(engine_, stored_versions_, buckets_, layout);
    writes_->ReserveValueBytes(kImportBatchBytes + kImportBatchBytes / 8);
  }
  return *writes_;
}

absl::Status StoreImporter::EraseIfPresent(absl::string_view key) {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, writes().GetNewest(key, &bytes));
  if (!found) return absl::OkStatus();
  NewestRecord old_record;
  if (!DecodeNewest(bytes, &old_record)) return CorruptRecordError("version record", key);
  writes().EraseNewest(key, old_record.version);
  return absl::OkStatus();
}

absl::Status StoreImporter::MaybeWriteBatch(size_t bytes) {
  pending_bytes_ += kRecordOverheadBytes + bytes;
  return pending_bytes_ < kImportBatchBytes ? absl::OkStatus() : Write(State());
}

absl::Status StoreImporter::Write(const State& state) {
  ASSIGN_OR_RETURN(const auto batch, writes_->MakeBatch(state, options_.max_bucket_keys));
  writes_->UpdateCache(cache_, state.batch_number);
  RETURN_IF_ERROR(engine_.Write(*batch));
  if (engine_.value_log_tail().size >= options_.value_file_bytes) engine_.SealValueLogTail();
  writes_.reset();
  pending_bytes_ = 0;
  return absl::OkStatus();
}

absl::Status StoreImporter::Finish(const InitialState& initial_state) {
  writes().PutMeta(kFormatKey, EncodeFormat(kImportedClusterVersion));
  writes().PutMeta(kLeaseStateKey, EncodeLeaseState({.last_grant_id = kImportedGrantId}));
  writes().PutMeta(kConfigurationsKey, initial_state.configurations);
  DedupTable::InitAfterRestore(writes(), initial_state.revision);
  const State state{.applied = initial_state.applied,
                    .revision = initial_state.revision,
                    .compact_revision = initial_state.revision};
  RETURN_IF_ERROR(Write(state));
  return engine_.Flush();
}

}  // namespace synod::kv
