#include "services/recovery/read_only_env.h"

#include <utility>

namespace synod::recovery {
namespace {

using FileOrError = absl::StatusOr<std::unique_ptr<storage::File>>;

class WriteDiscardingFile final : public storage::File {
 public:
  // If `file` is null, the file is empty.
  explicit WriteDiscardingFile(std::unique_ptr<storage::File> file) : file_(std::move(file)) {}

  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size) const override {
    return file_ == nullptr ? std::string() : file_->ReadAt(offset, size);
  }
  absl::StatusOr<uint64_t> Size() const override { return file_ == nullptr ? 0 : file_->Size(); }
  absl::Status WriteAt(uint64_t, absl::string_view) override { return absl::OkStatus(); }
  absl::Status Sync() override { return absl::OkStatus(); }

 private:
  const std::unique_ptr<storage::File> file_;
};

class WriteDiscardingEnv final : public storage::Env {
 public:
  FileOrError Open(const std::string& path) override {
    FileOrError file = storage::Env::Posix()->OpenForReading(path);
    if (!file.ok()) return file;
    return std::make_unique<WriteDiscardingFile>(*std::move(file));
  }
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    return Posix()->List(dir);
  }
  FileOrError CreateZeroed(const std::string&, uint64_t) override {
    return std::make_unique<WriteDiscardingFile>(nullptr);
  }
  absl::Status Rename(const std::string&, const std::string&) override { return absl::OkStatus(); }
  absl::Status Remove(const std::string&) override { return absl::OkStatus(); }
  absl::Status SyncDir(const std::string&) override { return absl::OkStatus(); }
  absl::Status CreateDirs(const std::string&) override { return absl::OkStatus(); }
};

}  // namespace

storage::Env* ReadOnlyEnv() {
  static WriteDiscardingEnv* const env = new WriteDiscardingEnv;
  return env;
}

}  // namespace synod::recovery
