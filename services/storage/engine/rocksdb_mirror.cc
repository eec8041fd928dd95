#include "services/storage/engine/rocksdb_mirror.h"

#include <filesystem>
#include <optional>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"

namespace synod::storage {
namespace {

class MirroredFile final : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  MirroredFile(std::unique_ptr<rocksdb::FSWritableFile> file, std::string path, FileMirror* mirror)
      : FSWritableFileOwnerWrapper(std::move(file)), path_(std::move(path)), mirror_(*mirror) {}

  rocksdb::IOStatus Append(const rocksdb::Slice& data, const rocksdb::IOOptions& options,
                           rocksdb::IODebugContext* debug) override {
    rocksdb::IOStatus status;
    const absl::Status mirrored = mirror_.Append(path_, {data.data(), data.size()}, [&] {
      status = target()->Append(data, options, debug);
      return status.ok();
    });
    if (mirrored.ok()) return status;
    const std::string message(mirrored.message());
    return absl::IsResourceExhausted(mirrored) ? rocksdb::IOStatus::NoSpace(message)
                                               : rocksdb::IOStatus::IOError(message);
  }
  rocksdb::IOStatus Append(const rocksdb::Slice& data, const rocksdb::IOOptions& options,
                           const rocksdb::DataVerificationInfo&,
                           rocksdb::IODebugContext* debug) override {
    return Append(data, options, debug);
  }

 private:
  const std::string path_;
  FileMirror& mirror_;
};

// RocksDB appends to the MANIFEST, and creates the other files by renaming temporary ones.
class MirroringFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  MirroringFileSystem(const std::shared_ptr<rocksdb::FileSystem>& base, std::string dir,
                      FileMirror* mirror)
      : FileSystemWrapper(base), dir_(std::move(dir)), mirror_(*mirror) {
    for (const std::string& name : Env::Posix()->List(dir_).value_or(std::vector<std::string>())) {
      if (const auto path = MirroredPath(absl::StrCat(dir_, "/", name))) mirror_.Add(*path);
    }
  }

  const char* Name() const override { return "MirroringFileSystem"; }

  rocksdb::IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                    rocksdb::IODebugContext* debug) override {
    return Open(path, file, [&] { return target()->NewWritableFile(path, options, file, debug); });
  }
  rocksdb::IOStatus ReopenWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                       std::unique_ptr<rocksdb::FSWritableFile>* file,
                                       rocksdb::IODebugContext* debug) override {
    return Open(path, file,
                [&] { return target()->ReopenWritableFile(path, options, file, debug); });
  }
  rocksdb::IOStatus RenameFile(const std::string& from, const std::string& to,
                               const rocksdb::IOOptions& options,
                               rocksdb::IODebugContext* debug) override {
    return Change(to, [&] { return target()->RenameFile(from, to, options, debug); });
  }
  rocksdb::IOStatus DeleteFile(const std::string& path, const rocksdb::IOOptions& options,
                               rocksdb::IODebugContext* debug) override {
    return Change(path, [&] { return target()->DeleteFile(path, options, debug); });
  }

 private:
  // Returns the one spelling of `path` that the mirror uses, or nothing for a file that is not
  // mirrored, such as that of a checkpoint.
  std::optional<std::string> MirroredPath(const std::filesystem::path& path) const {
    const std::string name = path.filename();
    const bool is_metadata = name == "CURRENT" || name == "IDENTITY" ||
                             name.starts_with("MANIFEST-") || name.starts_with("OPTIONS-");
    const std::filesystem::path own_path = std::filesystem::path(dir_) / name;
    if (!is_metadata || path.has_extension() || path != own_path) return std::nullopt;
    return own_path.string();
  }

  rocksdb::IOStatus Change(const std::string& path, absl::FunctionRef<rocksdb::IOStatus()> change) {
    const std::optional<std::string> mirrored = MirroredPath(path);
    if (!mirrored) return change();
    rocksdb::IOStatus status;
    mirror_.Update(*mirrored, [&] { status = change(); });
    return status;
  }

  rocksdb::IOStatus Open(const std::string& path, std::unique_ptr<rocksdb::FSWritableFile>* file,
                         absl::FunctionRef<rocksdb::IOStatus()> open) {
    rocksdb::IOStatus status = Change(path, open);
    if (const auto mirrored = MirroredPath(path); mirrored && status.ok())
      *file = std::make_unique<MirroredFile>(std::move(*file), *mirrored, &mirror_);
    return status;
  }

  const std::string dir_;
  FileMirror& mirror_;
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> NewMirroringFileSystem(
    const std::shared_ptr<rocksdb::FileSystem>& base, const std::string& dir, FileMirror* mirror) {
  return std::make_shared<MirroringFileSystem>(base, dir, mirror);
}

}  // namespace synod::storage
