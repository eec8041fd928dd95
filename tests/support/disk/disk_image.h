// A disk image holds the files of a FaultEnv (fault_env.h) at one point in time. This header also
// defines the operations that change an image.
//
// All types are thread-compatible value types. Copies of an image share the contents of a file
// until one of the copies modifies that file.
#ifndef SYNOD_TESTS_SUPPORT_DISK_DISK_IMAGE_H_
#define SYNOD_TESTS_SUPPORT_DISK_DISK_IMAGE_H_

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace synod::storage {

inline constexpr size_t kDiskSectorSize = 512;

// Identifies a file independently of its path, like an inode number.
using FileNumber = uint64_t;

// A file number and the index of a sector in that file.
using FileSector = std::pair<FileNumber, uint64_t>;

// Returns the part of `path` before the last slash, or an empty string if there is no slash.
std::string DirectoryOf(const std::string& path);

// Returns true if `path` is `root` or lies below `root`.
bool IsAtOrBelow(const std::string& path, const std::string& root);

struct DiskOperation {
  enum class Kind { kWrite, kSync, kLink, kUnlink, kRename, kSyncDir };

  Kind kind = Kind::kWrite;
  FileNumber file = 0;       // Used by kWrite, kSync, kLink and kRename.
  std::string path{};        // Used by kLink, kUnlink, kRename (the new path) and kSyncDir.
  std::string old_path{};    // Used by kRename.
  uint64_t offset = 0;       // Used by kWrite.
  std::string data{};        // Used by kWrite.
  bool sync_failed = false;  // True if a sync of this write failed. Later syncs skip it.
  bool torn = false;         // True if a crash interrupted this write.
};

// The bytes of a file. Copies share the bytes until Mutable() is called.
class FileContents {
 public:
  const std::string& operator*() const { return *bytes_; }
  const std::string* operator->() const { return bytes_.get(); }
  std::string& Mutable();

 private:
  std::shared_ptr<std::string> bytes_ = std::make_shared<std::string>();
};

struct SectorFault {
  enum class Kind { kWrongBytes, kUnreadable, kMisread };

  Kind kind = Kind::kWrongBytes;
  uint64_t misread_sector = 0;  // For kMisread, the sector that the next read returns instead.
};

// Sector faults are part of the image. Rewriting a sector clears its fault, but the fault returns
// if a crash undoes that write.
struct DiskImage {
  // Applies a write or a directory change. A sync has no effect on an image.
  void Apply(const DiskOperation& operation);

  // Returns a copy that shares no contents with this image and omits the files that have been
  // unlinked.
  DiskImage DeepCopy() const;

  bool HasFaults(FileNumber file) const;

  // Returns the sorted paths of the files at or below `root`.
  std::vector<std::string> PathsUnder(const std::string& root) const;

  std::map<std::string, FileNumber> names;
  std::map<FileNumber, FileContents> contents;
  std::map<FileSector, SectorFault> faults;
  std::set<FileNumber> torn_files;  // Files whose last write was torn.
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_DISK_DISK_IMAGE_H_
