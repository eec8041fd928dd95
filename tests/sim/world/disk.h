// A simulated disk. It tracks both the contents visible to processes and the contents that would
// survive a power loss.
//
// Operations return immediately in virtual time but take effect later. Every write, sync, and
// directory change is appended to a journal, and Settle() marks the journal as completed by the
// device. A crash before Settle() picks a random point in the journal and discards all later
// operations. On power loss, unsynced directory changes may be lost, and each 512-byte sector of an
// unsynced write is independently kept, lost, or torn.
//
// The disk can also fail writes, run out of space, and corrupt data. Corruption includes bit flips,
// lost, misdirected, or unreadable sectors, and truncated or missing files (disk_damage.cc).
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_WORLD_DISK_H_
#define SYNOD_TESTS_SIM_WORLD_DISK_H_

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/random.h"
#include "services/storage/env.h"
#include "tests/sim/checks/coverage.h"

namespace synod::sim {

inline constexpr size_t kSectorSize = 512;

enum class Damage {
  kBitRot,       // A bit is flipped.
  kLostWrite,    // A sector was never written, although the sync succeeded.
  kMisdirected,  // A sector is overwritten with the contents of another sector.
  kMisread,      // The next read of a sector returns the contents of another sector.
  kUnreadable,   // Reads of a sector fail until it is rewritten.
  kTruncated,    // A file is truncated.
  kMissing,      // A file is deleted.
};
inline constexpr int kNumDamageKinds = static_cast<int>(Damage::kMissing) + 1;

class Disk final : public storage::Env {
 public:
  // `coverage` must outlive the disk.
  Disk(Random random, Coverage& coverage) : random_(random), coverage_(coverage) {}

  // These methods turn file or directory syncs into successful no-ops. Used for injected bugs.
  void IgnoreFileSyncs() { ignores_file_syncs_ = true; }
  void IgnoreDirectorySyncs() { ignores_directory_syncs_ = true; }

  enum class ErrorMode {
    kNone,
    kWritesFail,
    kSyncsFail,  // Later syncs do not cover the writes of a failed sync.
    kFull,       // Files cannot be created or extended.
  };
  void SetErrorMode(ErrorMode mode) { error_mode_ = mode; }
  bool injects_errors() const { return error_mode_ != ErrorMode::kNone; }

  // Corrupts a random file at or below `path`. Returns the location of the corruption, or an empty
  // string if no suitable target was found.
  std::string CorruptUnder(Damage damage, const std::string& path, Random random);

  // Corrupts the log in `dir`. Returns the location of the corruption, or an empty string if no
  // suitable target was found. Never corrupts the latest writes to the newest segment, because
  // corruption there is indistinguishable from a torn tail. Also leaves one copy of the manifest
  // intact, because the log needs it to recover.
  std::string CorruptLog(Damage damage, const std::string& dir, Random random);

  // Completes all operations issued so far.
  void Settle();

  // Simulates killing the process. The kernel keeps all settled operations, synced or not, and a
  // random prefix of the unsettled operations. Further operations have no effect until
  // StartProcess() is called.
  void KillProcess();
  void StartProcess() { process_alive_ = true; }

  // Erases the whole disk. The disk must not be in use.
  void Wipe();
  // Like Wipe(), but erases only the files at or below `path`.
  void WipeUnder(const std::string& path);

  // Simulates a power loss.
  void LosePower();

  absl::StatusOr<std::unique_ptr<storage::File>> Open(const std::string& path) override;
  absl::StatusOr<std::unique_ptr<storage::File>> CreateZeroed(const std::string& path,
                                                              uint64_t size) override;
  absl::Status Rename(const std::string& from, const std::string& to) override;
  absl::Status Remove(const std::string& path) override;
  absl::Status SyncDir(const std::string& dir) override;
  absl::Status CreateDirs(const std::string& dir) override;
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override;

 private:
  class OpenFile;
  using FileNumber = uint64_t;

  struct Operation {
    enum class Kind { kWrite, kSync, kLink, kUnlink, kRename, kSyncDir };
    Kind kind;
    FileNumber file = 0;  // kWrite, kSync, kLink, kRename
    uint64_t offset = 0;  // kWrite
    std::string data;     // The bytes for kWrite, the directory for kSyncDir, otherwise the path.
    std::string from;     // kRename: the old path.
    bool sync_failed = false;  // kWrite: its sync failed, and later syncs do not cover it.
    bool torn = false;         // kWrite: a crash preserved only part of it.
  };
  using Sector = std::pair<FileNumber, uint64_t>;  // File number and sector index.
  struct Extent {
    uint64_t begin = 0;
    uint64_t end = 0;
  };

  enum class SectorFault { kWrongBytes, kUnreadable, kMisread };
  struct FaultySector {
    SectorFault fault = SectorFault::kWrongBytes;
    uint64_t misread_sector = 0;  // kMisread: the sector that the next read returns.
  };

  // The contents of a file, shared between layers with copy-on-write.
  class Content {
   public:
    const std::string& operator*() const { return *bytes_; }
    const std::string* operator->() const { return bytes_.get(); }
    std::string& Mutable() {
      if (bytes_.use_count() > 1) bytes_ = std::make_shared<std::string>(*bytes_);
      return *bytes_;
    }

   private:
    std::shared_ptr<std::string> bytes_ = std::make_shared<std::string>();
  };

  // The disk state as seen by the device or by the kernel. A layer includes its sector faults, so a
  // write that a crash undoes does not repair the sector.
  struct Layer {
    std::map<std::string, FileNumber> names;
    std::map<FileNumber, Content> contents;
    std::map<Sector, FaultySector> faults;  // Cleared when the sector is rewritten.
    std::set<FileNumber> torn_files;        // Files whose last write was torn.

    void Write(const Operation& write);
    bool HasFaults(FileNumber file) const;
  };

  static std::string DirectoryOf(const std::string& path);

  absl::Status Issue(Operation operation);
  static void ApplyToLayer(Layer& layer, const Operation& operation);
  // Moves `operation` into `unsynced_`. For a sync, moves the operations that it covers into the
  // durable layer instead.
  void SettleOperation(Operation operation);
  // Settles a random prefix of the journal and discards the rest.
  void StopAtRandomPoint();
  // Randomly applies or drops each unsynced operation after a power loss.
  void ResolveUnsyncedWrites();
  void ResetToDurableState();

  static void MarkSyncFailed(FileNumber file, std::vector<Operation>& operations);
  void MarkDirty(const Operation& write);
  absl::Status InjectError(const Operation& operation);
  absl::StatusOr<std::string> Read(FileNumber file, uint64_t offset, size_t size);

  // Corruption (disk_damage.cc).
  std::string PickFile(Damage damage, const std::string& dir, Random& random) const;
  bool MayCorrupt(const std::string& path, uint64_t sector) const;
  // Returns true if `path` holds a durable, uncorrupted copy of the manifest.
  bool HasIntactManifest(const std::string& path) const;
  // Returns true if `file` is the only intact copy of the manifest.
  bool IsLastManifestCopy(FileNumber file) const;
  bool HasPendingWrites(FileNumber file) const;
  static bool IsUnder(const std::string& name, const std::string& path);
  std::vector<std::string> PathsUnder(const std::string& path) const;
  bool CorruptSector(Damage damage, const Sector& sector, Random& random);
  void CorruptFile(Damage damage, const std::string& path, Random& random);

  Random random_;
  Coverage& coverage_;
  bool ignores_file_syncs_ = false;
  bool ignores_directory_syncs_ = false;
  ErrorMode error_mode_ = ErrorMode::kNone;
  bool process_alive_ = true;
  bool any_sync_failed_ = false;  // Never reset.
  FileNumber next_file_ = 1;
  Layer visible_;
  Layer durable_;
  // Directories are durable immediately. A node creates only a few, on its first start.
  std::set<std::string> directories_;
  std::vector<Operation> journal_;   // Issued but not settled.
  std::vector<Operation> unsynced_;  // Settled but not synced.
  std::map<FileNumber, std::array<Extent, 2>>
      recent_writes_;  // Last two writes per file, newest first.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_DISK_H_
