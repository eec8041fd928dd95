#include "services/storage/media.h"

#include <string>

namespace synod::storage {

absl::Status OverwriteDamage(File& file, uint64_t offset, absl::string_view data) {
  absl::Status status = file.WriteAt(offset, data);
  if (!IsDeviceError(status)) return status;
  const UncachedReads uncached;  // A buffered read can fail because of an adjacent page.
  const uint64_t start = offset - offset % kPageBytes;
  const uint64_t size = PageCount(offset + data.size()) * kPageBytes - start;
  std::string pages(size, '\0');
  for (const uint64_t edge : {uint64_t{0}, size - kPageBytes}) {
    const absl::StatusOr<std::string> page = file.ReadAt(start + edge, kPageBytes);
    if (!page.ok() && !IsDeviceError(page.status())) return page.status();
    page.value_or("").copy(&pages[edge], kPageBytes);
  }
  // If the device has recovered meanwhile, zeros would destroy the adjacent bytes.
  status = file.WriteAt(offset, data);
  if (!IsDeviceError(status)) return status;
  data.copy(pages.data() + (offset - start), data.size());
  return file.WriteAt(start, pages);
}

}  // namespace synod::storage
