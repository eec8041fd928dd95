// An in-memory filesystem that simulates the loss of unsynced data in a crash. Sectors are lost
// independently, and directory changes are persisted in order. Mutating operations are counted and
// can be made to fail from a given operation onward, so that a test can crash at every point.
//
// Thread safety: not thread-safe.
#ifndef SYNOD_TESTS_SUPPORT_DISK_FAULT_ENV_H_
#define SYNOD_TESTS_SUPPORT_DISK_FAULT_ENV_H_

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/random.h"
#include "services/storage/env.h"

namespace synod::storage {

class FaultEnv final : public Env {
 public:
  FaultEnv() = default;

  // Returns a deep copy in which all data is durable.
  std::unique_ptr<FaultEnv> Clone() const;

  // Makes the given operation and all later ones fail. Operations are counted from 1, starting at
  // this call.
  void FailFrom(uint64_t operation);
  uint64_t operations() const { return operations_; }
  uint64_t file_syncs() const { return file_syncs_; }

  // While the disk is full, creating or extending a file fails.
  void SetFull(bool full) { disk_full_ = full; }

  // Makes all later reads that overlap the given byte range fail.
  void MakeUnreadable(const std::string& path, uint64_t offset, uint64_t size);

  // Simulates a power loss, which keeps a random subset of the unsynced data. Cancels FailFrom().
  void LosePower(Random& random);

  // Simulates a process crash, which keeps all written data. Cancels FailFrom().
  void KillProcess();

  // Hook that runs once, during the next read.
  std::function<void()> on_next_read;

  std::vector<std::string> Paths() const;
  std::string& Contents(const std::string& path);  // The file must exist.

  absl::StatusOr<std::unique_ptr<File>> Open(const std::string& path) override;
  absl::StatusOr<std::unique_ptr<File>> CreateZeroed(const std::string& path,
                                                     uint64_t size) override;
  absl::Status Rename(const std::string& from, const std::string& to) override;
  absl::Status Remove(const std::string& path) override;
  absl::Status SyncDir(const std::string& dir) override;
  absl::Status CreateDirs(const std::string& dir) override;
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override;

 private:
  class OpenFile;
  struct Inode {
    std::string data;
    std::string durable_data;
    std::set<uint64_t> dirty_sectors;       // Sector numbers.
    std::set<uint64_t> unreadable_sectors;  // Sector numbers.
  };
  using Names = std::map<std::string, std::shared_ptr<Inode>>;

  absl::Status CountOperation();
  // An atomic directory update. An entry with an inode adds the name, and an entry with nullptr
  // removes it.
  using NameChange = std::vector<std::pair<std::string, std::shared_ptr<Inode>>>;
  void ChangeNames(NameChange change);
  static void Apply(const NameChange& change, Names& names);

  Names names_;
  Names durable_names_;
  std::vector<NameChange>
      unsynced_name_changes_;  // Changes not yet covered by SyncDir(), in order.
  std::set<std::string> dirs_;
  bool disk_full_ = false;
  uint64_t operations_ = 0;
  uint64_t file_syncs_ = 0;
  std::optional<uint64_t> fail_from_;
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_DISK_FAULT_ENV_H_
