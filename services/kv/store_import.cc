#include "services/kv/store_import.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "services/kv/dedup/table.h"
#include "services/kv/mvcc/format.h"

namespace synod::kv {
namespace {

constexpr size_t kImportBatchBytes = 4 << 20;
constexpr size_t kRecordBytes = 128;  // what a record takes beside its key and value

// Imported leases have distinct IDs, so they can share the first grant number.
constexpr int64_t kImportedGrant = 1;

}  // namespace

absl::Status StoreImport::Put(const KeyValue& pair, uint32_t sub) {
  if (absl::Status status = Forget(pair.key); !status.ok()) return status;
  const Version version{.position = {pair.mod_revision, sub},
                        .create_revision = pair.create_revision,
                        .version = pair.version,
                        .lease = pair.lease,
                        .grant = pair.lease != 0 ? kImportedGrant : 0,
                        .value = pair.value};
  writes().PutNewest(pair.key, nullptr, {version, {}});
  return Count(pair.key.size() + pair.value.size());
}

absl::Status StoreImport::Delete(absl::string_view key) {
  if (absl::Status status = Forget(key); !status.ok()) return status;
  return Count(key.size());
}

absl::Status StoreImport::AddLease(const Lease& lease) {
  const LeaseRecord record{
      .id = lease.id,
      .grant = kImportedGrant,
      .ttl = lease.ttl,
      .deadline_ms = std::clamp<int64_t>(lease.remaining, 0, kMaxLeaseTtl) * 1000};
  writes().PutMeta(LeaseKey(lease.id), EncodeLease(record));
  return Count(0);
}

absl::Status StoreImport::SetRights(const Rights& rights) {
  std::string bytes = rights.Encode();
  if (bytes.size() > Rights::kMostBytes) {
    return absl::InvalidArgumentError("its users and roles take more than 4 MiB");
  }
  writes().PutMeta(kRightsKey, std::move(bytes));
  return Count(0);
}

WriteSet& StoreImport::writes() {
  if (!writes_) writes_.emplace(engine_, stored_, buckets_, options_.large_value);
  return *writes_;
}

absl::Status StoreImport::Forget(absl::string_view key) {
  writes().Begin();
  std::string bytes;
  const absl::StatusOr<bool> found = writes().GetNewest(key, &bytes);
  if (!found.ok()) return found.status();
  if (!*found) return absl::OkStatus();
  Newest before;
  if (!DecodeNewest(bytes, &before)) return DamagedRecord("version", key);
  writes().EraseNewest(key, before.version);
  return absl::OkStatus();
}

absl::Status StoreImport::Count(size_t bytes) {
  pending_bytes_ += kRecordBytes + bytes;
  return pending_bytes_ < kImportBatchBytes ? absl::OkStatus() : Write(State());
}

absl::Status StoreImport::Write(const State& state) {
  const auto batch = writes_->MakeBatch(state, options_.bucket_keys);
  if (!batch.ok()) return batch.status();
  writes_->MoveTo(cache_, state.batch);
  if (absl::Status status = engine_.Write(**batch); !status.ok()) return status;
  writes_.reset();
  pending_bytes_ = 0;
  return absl::OkStatus();
}

absl::Status StoreImport::Finish(const Beginning& beginning) {
  writes().PutMeta(kFormatKey, EncodeFormat());
  writes().PutMeta(kLeaseStateKey, EncodeLeaseState({.grants = kImportedGrant}));
  writes().PutMeta(kConfigurationsKey, beginning.configurations);
  DedupTable::InitRestored(writes(), beginning.revision);
  const State state{
      .applied = beginning.applied, .revision = beginning.revision, .floor = beginning.revision};
  if (absl::Status status = Write(state); !status.ok()) return status;
  return engine_.Flush();
}

}  // namespace synod::kv
