// Streams a point-in-time view of the store as an etcd snapshot, which is a bbolt file followed by
// its SHA-256 hash.
//
// The snapshot contains only the latest version of each key and marks all earlier history as
// compacted. etcd's format requires the records to be in revision order. Synod stores them in a
// different order, so they are first copied and sorted (see sorted_records.h). Compressed
// values stay compressed in that copy. The view is no longer needed after Create() returns, so a
// slow client does not keep old data from being freed.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BACKUP_STREAM_H_
#define SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BACKUP_STREAM_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "common/base/cluster_uuid.h"
#include "common/base/sha256.h"
#include "services/store/etcd_snapshot/sorted_records.h"
#include "services/store/kv/repair_reads.h"
#include "services/store/kv/state_machine.h"

namespace synod::etcd_snapshot {

// The etcd storage version that is written to the file. etcd 3.6 is the first release that records
// a storage version, and newer releases upgrade the file at startup.
inline constexpr char kBackupVersion[] = "3.6.0";

// The TTL, in seconds, of a lease that a key refers to but that has ended. Leases have no history,
// so a backup needs such leases in order to equal a read at its revision.
inline constexpr int64_t kPlaceholderLeaseTtl = 10;

// What a backup does with the values and key ranges that are damaged and cannot be repaired.
enum class DamagedValues : uint8_t {
  kFail,  // Fails with a DataLoss error that names the keys.
  kSkip,  // Omits the keys.
};

// Returns printable text such as `["a", "c"), "d" and 7 more` that is short enough for gRPC
// metadata.
std::string FormatKeyList(const kv::SkippedKeys& skipped);

class BackupStream {
 public:
  // Reads the entire store of an unsharded cluster. With `exact_revision`, the keys equal a read
  // at that revision (0 selects the view's), even if their leases have ended. Returns the errors of
  // BackupBuilder.
  static absl::StatusOr<std::unique_ptr<BackupStream>> Create(
      const kv::ReadView& view, SortedRecords::Options options, kv::IsCancelled is_cancelled,
      DamagedValues damaged_values = DamagedValues::kFail,
      std::optional<kv::Revision> exact_revision = std::nullopt, ClusterUuid cluster = {});
  // Streams the `records` that a BackupBuilder has collected.
  static absl::StatusOr<std::unique_ptr<BackupStream>> FromRecords(
      std::unique_ptr<SortedRecords> records, kv::Revision revision, kv::SkippedKeys skipped_keys,
      kv::IsCancelled is_cancelled);
  ~BackupStream();

  kv::Revision revision() const { return revision_; }

  // Returns the next chunk of about 256 KiB. The last chunk holds only the SHA-256 of all preceding
  // bytes. After that, returns an empty string.
  absl::StatusOr<std::string> Next();

  // Returns how many bytes of the bbolt file remain to be streamed.
  uint64_t bytes_left() const { return bytes_left_; }

  // Returns the keys that DamagedValues::kSkip has omitted, in ascending order.
  const kv::SkippedKeys& skipped_keys() const { return skipped_keys_; }

 private:
  class PageGenerator;

  BackupStream();
  absl::Status ComputeSize(kv::IsCancelled is_cancelled);

  std::unique_ptr<SortedRecords> records_;
  kv::Revision revision_ = 0;
  kv::SkippedKeys skipped_keys_;
  std::unique_ptr<PageGenerator> page_generator_;
  uint64_t bytes_left_ = 0;
  std::string header_;  // The file header, which precedes all data pages.
  Sha256 hash_;
  bool hash_sent_ = false;
};

// Collects the contents of a backup in any order and with bounded memory. The methods return
// Cancelled shortly after `is_cancelled` returns true, DataLoss if a store cannot be read, or any
// error from SortedRecords.
class BackupBuilder {
 public:
  // Without `options`, the builder only verifies that everything is readable, and uses no disk
  // space. Unless `lease_filter` is null, it is a view of the root that outlives the builder.
  explicit BackupBuilder(std::optional<SortedRecords::Options> options,
                         const kv::ReadView* lease_filter = nullptr);

  // Adds a live key, which must not be added again. If its lease is never added, the backup has a
  // placeholder with that ID. `sub_revision` orders the keys of one revision.
  absl::Status AddKey(const kv::KeyValueView& pair, uint32_t sub_revision = 0);
  // Like AddKey(), but omits the key if its lease has ended in `lease_filter`. That is
  // possible because shards delete the keys of a lease separately. `version` must hold its
  // value, in either form.
  absl::Status AddVersion(absl::string_view key, const kv::Version& version);
  // Calls AddVersion() for `span` at `revision`, which defaults to the view's revision. Returns
  // OutOfRange if the view does not have that revision.
  absl::Status AddKeys(const kv::ReadView& view, const kv::Span& span, kv::IsCancelled is_cancelled,
                       std::optional<kv::Revision> revision = std::nullopt);
  // Replaces any lease that was added with the same ID.
  absl::Status AddLease(const kv::Lease& lease);
  // At most one call of these two methods is allowed. The key that signs tokens is omitted.
  absl::Status AddAuth(const kv::AuthStore& auth);
  absl::Status AddLeasesAndAuth(const kv::ReadView& root);
  // Records the origin of the backup, unless `cluster` is nil. At most one call is allowed.
  absl::Status AddClusterUuid(ClusterUuid cluster);
  // Likewise for the encoded shard map, unless it is empty. A restore only displays it.
  absl::Status AddShardMap(absl::string_view map);

  // Returns DataLoss if keys have been skipped and `damaged_values` does not allow that.
  absl::Status CheckDamage(DamagedValues damaged_values) const;
  // Completes the backup at `revision`, which must cover all keys. Must be called at most once.
  // Returns the error of CheckDamage(). Precondition: the builder was created with `options`.
  absl::StatusOr<std::unique_ptr<BackupStream>> Finish(kv::Revision revision,
                                                       DamagedValues damaged_values,
                                                       kv::IsCancelled is_cancelled);

  // The keys that are missing because of damage. A caller of AddKey() must add its own.
  kv::SkippedKeys& skipped_keys() { return skipped_keys_; }
  int64_t key_count() const { return key_count_; }
  int64_t keys_without_lease() const { return keys_without_lease_; }

 private:
  bool only_verifies() const { return records_ == nullptr; }
  // `pair.value` is compressed if it is shorter than `value_size`.
  absl::Status AddKeyRecord(const kv::KeyValueView& pair, size_t value_size, uint32_t sub_revision);
  absl::Status Add(char bucket, absl::string_view key, absl::string_view value);
  // For each lease ID, only the record with the lowest `rank` is streamed.
  absl::Status AddLeaseRecord(const kv::Lease& lease, uint64_t rank);

  const kv::ReadView* const lease_filter_;
  kv::LeaseGrantId last_lease_;  // The result of the last lookup in `lease_filter_`.
  int64_t keys_without_lease_ = 0;
  std::unique_ptr<SortedRecords> records_;  // Null if the builder only verifies.
  std::string sort_key_;
  std::string record_;
  std::string block_;
  int64_t key_count_ = 0;
  kv::Revision max_mod_revision_ = 1;
  uint64_t lease_count_ = 0;  // Counts the lease records, and makes their ranks unique.
  int64_t last_placeholder_id_ = 0;
  kv::SkippedKeys skipped_keys_;
};

}  // namespace synod::etcd_snapshot

#endif  // SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BACKUP_STREAM_H_
