// An Env that makes chosen calls fail with an errno, and passes all others to another Env. Unlike
// the faults of a disk, these errors change no data, and end when the test removes them.
//
// Thread safety: like the other Env, as long as `error_of` is not modified.
#ifndef SYNOD_TESTS_UNIT_STORAGE_SUPPORT_FAILING_ENV_H_
#define SYNOD_TESTS_UNIT_STORAGE_SUPPORT_FAILING_ENV_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/env.h"

namespace synod::storage {

class FailingEnv final : public Env {
 public:
  explicit FailingEnv(Env* target) : target_(*target) {}

  // Makes each call fail whose description, such as "read log/manifest-a", contains both strings.
  void Fail(int error, const std::string& operation, const std::string& path = "") {
    error_of = [=](const std::string& call) {
      return absl::StartsWith(call, operation) && absl::StrContains(call, path) ? error : 0;
    };
  }
  void EndFailures() { error_of = nullptr; }

  absl::StatusOr<std::unique_ptr<File>> Open(const std::string& path) override {
    RETURN_IF_ERROR(Check("open", path));
    ASSIGN_OR_RETURN(auto file, target_.Open(path));
    return std::make_unique<FailingFile>(this, path, std::move(file));
  }
  absl::StatusOr<std::unique_ptr<File>> CreateZeroed(const std::string& path,
                                                     uint64_t size) override {
    RETURN_IF_ERROR(Check("create", path));
    ASSIGN_OR_RETURN(auto file, target_.CreateZeroed(path, size));
    return std::make_unique<FailingFile>(this, path, std::move(file));
  }
  absl::Status Rename(const std::string& from, const std::string& to) override {
    RETURN_IF_ERROR(Check("rename", from));
    return target_.Rename(from, to);
  }
  absl::Status Remove(const std::string& path) override {
    RETURN_IF_ERROR(Check("remove", path));
    return target_.Remove(path);
  }
  absl::Status SyncDir(const std::string& dir) override {
    RETURN_IF_ERROR(Check("sync", dir));
    return target_.SyncDir(dir);
  }
  absl::Status CreateDirs(const std::string& dir) override {
    RETURN_IF_ERROR(Check("create", dir));
    return target_.CreateDirs(dir);
  }
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    RETURN_IF_ERROR(Check("list", dir));
    return target_.List(dir);
  }

  // Returns the errno for the description of a call, or 0 to let the call succeed. May be null.
  std::function<int(const std::string& call)> error_of;

 private:
  class FailingFile final : public File {
   public:
    FailingFile(const FailingEnv* env, std::string path, std::unique_ptr<File> file)
        : env_(*env), path_(std::move(path)), file_(std::move(file)) {}

    absl::Status WriteAt(uint64_t offset, absl::string_view data) override {
      RETURN_IF_ERROR(env_.Check("write", path_));
      return file_->WriteAt(offset, data);
    }
    absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size) const override {
      RETURN_IF_ERROR(env_.Check("read", path_));
      return file_->ReadAt(offset, size);
    }
    absl::Status Sync() override {
      RETURN_IF_ERROR(env_.Check("sync", path_));
      return file_->Sync();
    }
    absl::StatusOr<uint64_t> Size() const override {
      RETURN_IF_ERROR(env_.Check("stat", path_));
      return file_->Size();
    }

   private:
    const FailingEnv& env_;
    const std::string path_;
    const std::unique_ptr<File> file_;
  };

  absl::Status Check(absl::string_view operation, const std::string& path) const {
    if (!error_of) return absl::OkStatus();
    const std::string call = absl::StrCat(operation, " ", path);
    return IoError(error_of(call), call);
  }

  Env& target_;
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_UNIT_STORAGE_SUPPORT_FAILING_ENV_H_
