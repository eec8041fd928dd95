// Streams a point-in-time view of the store as an etcd snapshot, which is a bbolt file followed by
// its SHA-256 hash.
//
// The snapshot contains only the latest version of each key and marks all earlier history as
// compacted. etcd's format requires the records to be in revision order. Synod stores them in a
// different order, so they are first copied and sorted (see sorted_records.h). The view is no
// longer needed after Create() returns.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_BACKUP_BACKUP_STREAM_H_
#define SYNOD_SERVICES_BACKUP_BACKUP_STREAM_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "common/base/sha256.h"
#include "services/backup/sorted_records.h"
#include "services/kv/state_machine.h"

namespace synod::backup {

// The etcd storage version that is written to the file. etcd 3.6 is the first release that records
// a storage version, and newer releases upgrade the file at startup.
inline constexpr char kBackupVersion[] = "3.6.0";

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
  // Reads the entire store of an unsharded cluster. Returns the errors of BackupBuilder.
  static absl::StatusOr<std::unique_ptr<BackupStream>> Create(
      const kv::ReadView& view, SortedRecords::Options options, kv::IsCancelled is_cancelled,
      DamagedValues damaged_values = DamagedValues::kFail);
  // Streams the `records` that a BackupBuilder has collected.
  static absl::StatusOr<std::unique_ptr<BackupStream>> FromRecords(
      std::unique_ptr<SortedRecords> records, kv::Revision revision, kv::SkippedKeys skipped_keys,
      kv::IsCancelled is_cancelled);
  ~BackupStream();

  kv::Revision revision() const { return revision_; }

  // Returns the next chunk of about 64 KiB. The last chunk holds only the SHA-256 of all preceding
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

// Collects the contents of a backup, which may come from several shards. The methods return
// Cancelled shortly after `is_cancelled` returns true, DataLoss if a store cannot be read, or any
// error from SortedRecords.
class BackupBuilder {
 public:
  // `root` supplies the leases, users and roles, and must outlive the builder. Without `options`,
  // the builder only verifies that everything is readable, and uses no disk space.
  BackupBuilder(const kv::ReadView* root, std::optional<SortedRecords::Options> options);

  // Adds a key, whose `version` must hold its value. Omits the key if `root` lacks its lease, which
  // is possible because shards delete the keys of a lease separately.
  absl::Status AddKey(absl::string_view key, const kv::Version& version);
  // Adds the newest version of each key in `span`.
  absl::Status AddKeys(const kv::ReadView& view, const kv::Span& span,
                       kv::IsCancelled is_cancelled);

  // Completes the backup at `revision`, which must cover all keys. Must be called at most once.
  // Returns null if the builder only verifies.
  absl::StatusOr<std::unique_ptr<BackupStream>> Finish(kv::Revision revision,
                                                       DamagedValues damaged_values,
                                                       kv::IsCancelled is_cancelled);

  // The keys that are missing because of damage. A caller of AddKey() must add its own.
  kv::SkippedKeys& skipped_keys() { return skipped_keys_; }
  int64_t keys_without_lease() const { return keys_without_lease_; }

 private:
  absl::Status Add(char bucket, absl::string_view key, absl::string_view value);
  absl::Status AddLeases();
  absl::Status AddAuth();

  const kv::ReadView& root_;
  std::unique_ptr<SortedRecords> records_;  // Null if the builder only verifies.
  std::string sort_key_;
  int64_t key_count_ = 0;
  kv::Revision max_mod_revision_ = 1;
  kv::LeaseGrantId last_lease_;  // The result of the last lookup in `root_`.
  int64_t keys_without_lease_ = 0;
  kv::SkippedKeys skipped_keys_;
};

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_BACKUP_STREAM_H_
