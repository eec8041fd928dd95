// The files of a FaultEnv at one point in time, and the operations that change them.
//
// All types are thread-compatible values. Copies of an image share the contents of a file until one
// of the copies modifies that file.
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
  FileNumber file = 0;       // kWrite, kSync, kLink and kRename.
  std::string path{};        // kLink, kUnlink, kRename (the new path) and kSyncDir.
  std::string old_path{};    // kRename.
  uint64_t offset = 0;       // kWrite.
  std::string data{};        // kWrite.
  bool sync_failed = false;  // kWrite: a sync failed, and later syncs do not cover this write.
  bool torn = false;         // kWrite: a crash interrupted this write.
};

// The bytes of a file, with copy-on-write.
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
  uint64_t misread_sector = 0;  // kMisread: the sector that the next read returns.
};

// Sector faults are part of the image, so a write that a crash undoes does not repair its sector.
struct DiskImage {
  // Applies a write or a directory change. A sync has no effect on an image.
  void Apply(const DiskOperation& operation);

  // Returns a copy that shares no contents with this image and omits the files without a path.
  DiskImage DeepCopy() const;

  bool HasFaults(FileNumber file) const;

  // Returns the sorted paths of the files at or below `root`.
  std::vector<std::string> PathsUnder(const std::string& root) const;

  std::map<std::string, FileNumber> names;
  std::map<FileNumber, FileContents> contents;
  std::map<FileSector, SectorFault> faults;  // Rewriting a sector clears its fault.
  std::set<FileNumber> torn_files;           // Files whose last write was torn.
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_DISK_DISK_IMAGE_H_
