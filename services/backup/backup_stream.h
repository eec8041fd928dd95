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

// Reads everything that a backup of `view` would contain, without using disk space. Returns the
// keys that the backup would skip, or the read error of BackupStream::Create().
absl::StatusOr<kv::SkippedKeys> VerifyStore(const kv::ReadView& view, kv::IsCancelled is_cancelled,
                                            DamagedValues damaged_values);

// Returns printable text such as `["a", "c"), "d" and 7 more` that is short enough for gRPC
// metadata.
std::string FormatKeyList(const kv::SkippedKeys& skipped);

class BackupStream {
 public:
  // Reads the entire store. Returns Cancelled shortly after `is_cancelled` returns true, DataLoss
  // if the store cannot be read, or any error from SortedRecords.
  static absl::StatusOr<std::unique_ptr<BackupStream>> Create(
      const kv::ReadView& view, SortedRecords::Options options, kv::IsCancelled is_cancelled,
      DamagedValues damaged_values = DamagedValues::kFail);
  ~BackupStream();

  // Returns the next chunk of about 64 KiB. The last chunk holds only the SHA-256 of all preceding
  // bytes. After that, returns an empty string.
  absl::StatusOr<std::string> Next();

  // Returns how many bytes of the bbolt file remain to be streamed.
  uint64_t bytes_left() const { return bytes_left_; }

  // Returns the keys that DamagedValues::kSkip has omitted, in ascending order.
  const kv::SkippedKeys& skipped_keys() const { return skipped_keys_; }

 private:
  class PageGenerator;

  explicit BackupStream(SortedRecords::Options options);
  absl::Status ComputeSize(kv::IsCancelled is_cancelled);

  SortedRecords records_;
  kv::SkippedKeys skipped_keys_;
  std::unique_ptr<PageGenerator> page_generator_;
  uint64_t bytes_left_ = 0;
  std::string header_;  // The file header, which precedes all data pages.
  Sha256 hash_;
  bool hash_sent_ = false;
};

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_BACKUP_STREAM_H_
