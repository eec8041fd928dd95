#include "services/tools/archive/directory_store.h"

#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <filesystem>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "services/storage/env.h"

namespace synod::archive {
namespace {

constexpr char kPartialDirectory[] = ".partial/";
// A partial file of this age was left by a writer that crashed.
constexpr absl::Duration kMaxPartialFileAge = absl::Hours(1);

// Treats errors such as a full disk or an unreachable file server as transient.
absl::Status ClassifyFileError(const absl::Status& status) {
  if (status.ok() || absl::IsPermissionDenied(status) || absl::IsFailedPrecondition(status)) {
    return status;
  }
  return absl::UnavailableError(status.message());
}

class DirectoryStore final : public ObjectStore {
 public:
  explicit DirectoryStore(const std::string& path) : root_(path) {}

  absl::Status Put(const std::string& name, absl::string_view contents) override {
    RETURN_IF_ERROR(CheckCancelled());
    RETURN_IF_ERROR(ValidateObject(name, contents.size()));
    RemoveAbandonedFiles();
    const Path partial = root_ / absl::StrCat(kPartialDirectory, absl::Hex(RandomNumber()));
    const absl::Status status = WriteAndRename(partial, root_ / name, contents);
    if (!status.ok()) env_.Remove(partial).IgnoreError();
    return ClassifyFileError(status);
  }

  absl::StatusOr<std::string> Get(const std::string& name) override {
    RETURN_IF_ERROR(CheckCancelled());
    RETURN_IF_ERROR(ValidateObject(name));
    const auto file = env_.OpenForReading(root_ / name);
    if (absl::IsNotFound(file.status())) return file.status();
    const absl::StatusOr<uint64_t> size = file.ok() ? (*file)->Size() : file.status();
    RETURN_IF_ERROR(ClassifyFileError(size.status()));
    if (const absl::Status valid = ValidateObject(name, *size); !valid.ok()) {
      return absl::DataLossError(valid.message());
    }
    absl::StatusOr<std::string> contents = (*file)->ReadAt(0, *size);
    RETURN_IF_ERROR(ClassifyFileError(contents.status()));
    return contents;
  }

  absl::Status List(const std::string& prefix, Visitor visit) override {
    return Walk("", prefix, visit);
  }

  absl::Status Delete(const std::string& name) override {
    RETURN_IF_ERROR(CheckCancelled());
    RETURN_IF_ERROR(ValidateObject(name));
    Path directory = Path(name).parent_path();
    absl::Status status = env_.Remove(root_ / name);
    if (status.ok()) status = env_.SyncDir(root_ / directory);
    // A concurrent Put() into a directory that is removed here fails with a transient error.
    while (!directory.empty() && rmdir((root_ / directory).c_str()) == 0) {
      directory = directory.parent_path();
    }
    return absl::IsNotFound(status) ? absl::OkStatus() : ClassifyFileError(status);
  }

  void Cancel() override { is_cancelled_ = true; }

 private:
  using Path = std::filesystem::path;

  absl::Status CheckCancelled() const {
    return is_cancelled_ ? absl::CancelledError("canceled") : absl::OkStatus();
  }

  absl::Status WriteAndRename(const Path& partial, const Path& path, absl::string_view contents) {
    RETURN_IF_ERROR(env_.CreateDirs(partial.parent_path()));
    ASSIGN_OR_RETURN(const auto file, env_.CreateZeroed(partial, 0));
    RETURN_IF_ERROR(file->WriteAt(0, contents));
    RETURN_IF_ERROR(file->Sync());
    RETURN_IF_ERROR(env_.CreateDirs(path.parent_path()));
    RETURN_IF_ERROR(env_.Rename(partial, path));
    return env_.SyncDir(path.parent_path());
  }

  void RemoveAbandonedFiles() {
    const auto remove_if_old = [this](const ObjectInfo& file) {
      struct stat info{};
      if (stat((root_ / file.name).c_str(), &info) != 0 ||
          absl::Now() - absl::TimeFromTimespec(info.st_mtim) < kMaxPartialFileAge) {
        return absl::OkStatus();
      }
      return env_.Remove(root_ / file.name);
    };
    Walk(kPartialDirectory, "", remove_if_old).IgnoreError();  // The next Put() tries again.
  }

  // `directory` is relative to the root, and is empty or ends with a slash.
  absl::Status Walk(const std::string& directory, const std::string& prefix, Visitor visit) {
    RETURN_IF_ERROR(CheckCancelled());
    std::error_code error;
    for (std::filesystem::directory_iterator entry(root_ / directory, error), end;
         !error && entry != end; entry.increment(error)) {
      const std::string segment = entry->path().filename();
      const std::string name = directory + segment;
      const bool matches = absl::StartsWith(name, prefix);
      if (!ValidateObject(segment).ok() || !(matches || absl::StartsWith(prefix, name + "/")))
        continue;
      struct stat file{};
      if (stat(entry->path().c_str(), &file) != 0) {
        RETURN_IF_ERROR(ListingStatus(errno, name));
      } else if (S_ISDIR(file.st_mode)) {
        RETURN_IF_ERROR(Walk(name + "/", prefix, visit));
      } else if (S_ISREG(file.st_mode) && matches) {
        RETURN_IF_ERROR(visit({name, static_cast<uint64_t>(file.st_size)}));
      }
    }
    return ListingStatus(error.value(), directory);
  }

  // An entry may be deleted at any time during a listing.
  absl::Status ListingStatus(int error, const std::string& name) const {
    if (error == 0 || error == ENOENT) return absl::OkStatus();
    return ClassifyFileError(absl::ErrnoToStatus(error, "cannot list " + (root_ / name).string()));
  }

  const Path root_;
  storage::Env& env_ = *storage::Env::Posix();
  std::atomic<bool> is_cancelled_ = false;
};

}  // namespace

std::unique_ptr<ObjectStore> NewDirectoryStore(const std::string& path) {
  return std::make_unique<DirectoryStore>(path);
}

}  // namespace synod::archive
