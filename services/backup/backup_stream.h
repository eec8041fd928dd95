// The store as one view shows it, as the bytes of an etcd snapshot: a bbolt file and its SHA-256.
//
// The file has the newest version of each key and says that everything before was compacted: what
// led to it stays behind. It wants the versions in the order of their revisions, which the store
// does not keep; so they are copied and sorted first (sorted_records.h), and the view is free again
// when Make returns.
//
// Thread-safety: none.
#ifndef SYNOD_SERVICES_BACKUP_BACKUP_STREAM_H_
#define SYNOD_SERVICES_BACKUP_BACKUP_STREAM_H_

#include <cstdint>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "common/base/sha256.h"
#include "services/backup/sorted_records.h"
#include "services/kv/state_machine.h"

namespace synod::backup {

// Of the format that the file has, in etcd's words: the oldest release that says one. Newer ones
// raise it when they start.
inline constexpr char kBackupVersion[] = "3.6.0";

class BackupStream {
 public:
  // Reads the whole store. Cancelled soon after `give_up` says so; DataLoss when the store cannot
  // be read; otherwise as SortedRecords.
  static absl::StatusOr<std::unique_ptr<BackupStream>> Create(const kv::ReadView& view,
                                                              SortedRecords::Options options,
                                                              kv::IsCancelled cancelled);
  ~BackupStream();

  // The next bytes, some 64 KiB; the last ones are the SHA-256 of all before, alone; then none.
  absl::StatusOr<std::string> Next();

  // Of the file that Next has not given out yet.
  uint64_t bytes_left() const { return bytes_left_; }

 private:
  class Pages;

  explicit BackupStream(SortedRecords::Options options);
  absl::Status Copy(const kv::ReadView& view, kv::IsCancelled cancelled);
  absl::Status ComputeSize(kv::IsCancelled cancelled);

  SortedRecords records_;
  std::unique_ptr<Pages> pages_;
  uint64_t bytes_left_ = 0;
  std::string header_;  // of the file, before all pages
  Sha256 hash_;
  bool hash_sent_ = false;  // the hash was given out
};

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_BACKUP_STREAM_H_
