#include "tests/support/disk/disk_image.h"

namespace synod::storage {
namespace {

void ApplyWrite(const DiskOperation& write, DiskImage& image) {
  std::string& bytes = image.contents[write.file].Mutable();
  if (bytes.size() < write.offset) bytes.resize(write.offset);
  bytes.replace(write.offset, write.data.size(), write.data);
  image.torn_files.erase(write.file);
  if (write.torn) image.torn_files.insert(write.file);
  if (image.faults.empty()) return;
  const uint64_t first_sector = write.offset / kDiskSectorSize;
  const uint64_t end_sector =
      (write.offset + write.data.size() + kDiskSectorSize - 1) / kDiskSectorSize;
  image.faults.erase(image.faults.lower_bound({write.file, first_sector}),
                     image.faults.lower_bound({write.file, end_sector}));
}

}  // namespace

std::string DirectoryOf(const std::string& path) {
  const size_t slash = path.rfind('/');
  return slash == std::string::npos ? std::string() : path.substr(0, slash);
}

bool IsAtOrBelow(const std::string& path, const std::string& root) {
  return path.starts_with(root) && (path.size() == root.size() || path[root.size()] == '/');
}

std::string& FileContents::Mutable() {
  if (bytes_.use_count() > 1) bytes_ = std::make_shared<std::string>(*bytes_);
  return *bytes_;
}

void DiskImage::Apply(const DiskOperation& operation) {
  switch (operation.kind) {
    case DiskOperation::Kind::kWrite:
      ApplyWrite(operation, *this);
      break;
    case DiskOperation::Kind::kLink:
      names[operation.path] = operation.file;
      break;
    case DiskOperation::Kind::kUnlink:
      names.erase(operation.path);
      break;
    case DiskOperation::Kind::kRename:
      names.erase(operation.old_path);
      names[operation.path] = operation.file;
      break;
    case DiskOperation::Kind::kSync:
    case DiskOperation::Kind::kSyncDir:
      break;
  }
}

DiskImage DiskImage::DeepCopy() const {
  DiskImage copy{names, {}, faults, torn_files};
  for (const auto& [path, file] : names) {
    const auto found = contents.find(file);
    if (found != contents.end()) copy.contents[file].Mutable() = *found->second;
  }
  return copy;
}

bool DiskImage::HasFaults(FileNumber file) const {
  const auto first = faults.lower_bound({file, 0});
  return first != faults.end() && first->first.first == file;
}

std::vector<std::string> DiskImage::PathsUnder(const std::string& root) const {
  std::vector<std::string> paths;
  for (const auto& [path, file] : names) {
    if (IsAtOrBelow(path, root)) paths.push_back(path);
  }
  return paths;
}

}  // namespace synod::storage
