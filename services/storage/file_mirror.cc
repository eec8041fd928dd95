#include "services/storage/file_mirror.h"

#include <filesystem>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/storage/durable_file.h"
#include "services/storage/media.h"

namespace synod::storage {

void FileMirror::Add(const std::string& path) {
  absl::MutexLock lock(&mutex_);
  if (!copies_.contains(path)) Load(path);
}

void FileMirror::Update(const std::string& path, absl::FunctionRef<void()> change) {
  absl::MutexLock lock(&mutex_);
  change();
  copies_.erase(path);
  Load(path);
}

void FileMirror::Load(const std::string& path) {
  absl::StatusOr<std::string> contents = ReadWholeFile(env_, path);
  if (absl::IsNotFound(contents.status())) return;
  Copy& copy = copies_[path];
  if (contents.ok()) copy.contents = *std::move(contents);
}

absl::Status FileMirror::Append(const std::string& path, absl::string_view data,
                                absl::FunctionRef<bool()> append) {
  absl::MutexLock lock(&mutex_);
  // After a failure, the contents are unknown, and the writer must abandon the file.
  if (!append()) copies_.erase(path);
  const auto found = copies_.find(path);
  if (found == copies_.end() || !found->second.contents) return absl::OkStatus();
  std::string& contents = *found->second.contents;
  contents.append(data.data(), data.size());
  if (!found->second.may_be_replaced) return absl::OkStatus();
  const auto file = env_->Open(path);
  if (absl::IsNotFound(file.status())) return ScrubFile(path, found->second);
  RETURN_IF_ERROR(file.status());
  RETURN_IF_ERROR((*file)->WriteAt(contents.size() - data.size(), data));
  return (*file)->Sync();
}

absl::Status FileMirror::Scrub() {
  const UncachedReads uncached;
  absl::MutexLock lock(&mutex_);
  absl::Status result;
  for (auto& [path, copy] : copies_) result.Update(ScrubFile(path, copy));
  return result;
}

absl::Status FileMirror::ScrubFile(const std::string& path, Copy& copy) {
  absl::StatusOr<std::string> stored = ReadWholeFile(env_, path);
  if (absl::IsResourceExhausted(stored.status())) return stored.status();
  if (!copy.contents) {
    if (stored.ok()) copy.contents = *stored;
    if (stored.ok() || absl::IsNotFound(stored.status())) return absl::OkStatus();
    return absl::DataLossError(stored.status().message());
  }
  if (stored.ok() && *stored == *copy.contents) return absl::OkStatus();

  copy.may_be_replaced = true;  // Even a failed write may have renamed the new file.
  const std::filesystem::path parts(path);
  const absl::Status written =
      WriteDurably(env_, parts.parent_path(), parts.filename().string(), *copy.contents);
  stored = written.ok() ? ReadWholeFile(env_, path) : written;
  if (!stored.ok() || *stored != *copy.contents) {
    return absl::DataLossError(
        absl::StrCat("cannot repair ", path, ": ",
                     stored.ok() ? "the new file is damaged too" : stored.status().message()));
  }
  repairs_.push_back(path);
  return absl::OkStatus();
}

std::vector<std::string> FileMirror::TakeRepairs() {
  absl::MutexLock lock(&mutex_);
  return std::exchange(repairs_, {});
}

}  // namespace synod::storage
