#include "tests/support/disk/manifest_copies.h"

namespace synod::storage {

bool IsManifestCopy(const std::string& path) {
  return path.ends_with("/manifest-a") || path.ends_with("/manifest-b");
}

std::string OtherManifestCopy(std::string path) {
  path.back() = path.back() == 'a' ? 'b' : 'a';
  return path;
}

bool IsIntactManifestCopy(const DiskImage& image, const std::string& path) {
  const auto name = image.names.find(path);
  if (name == image.names.end() || image.HasFaults(name->second)) return false;
  // A manifest that was created but not yet written starts with zeros.
  const auto found = image.contents.find(name->second);
  return found != image.contents.end() && !found->second->empty() && found->second->front() != '\0';
}

bool IsOnlyIntactManifestCopy(const DiskImage& image, FileNumber file) {
  for (const auto& [path, number] : image.names) {
    if (number == file && IsManifestCopy(path)) {
      return IsIntactManifestCopy(image, path) &&
             !IsIntactManifestCopy(image, OtherManifestCopy(path));
    }
  }
  return false;
}

}  // namespace synod::storage
