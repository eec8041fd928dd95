#include "services/storage/media.h"

#include <string>

namespace synod::storage {

absl::Status OverwriteDamage(File& file, uint64_t offset, absl::string_view data) {
  if (file.WriteAt(offset, data).ok()) return absl::OkStatus();
  const UncachedReads uncached;  // A buffered read can fail because of an adjacent page.
  const uint64_t start = offset - offset % kPageBytes;
  const uint64_t size = PageCount(offset + data.size()) * kPageBytes - start;
  std::string pages(size, '\0');
  for (const uint64_t edge : {uint64_t{0}, size - kPageBytes}) {
    file.ReadAt(start + edge, kPageBytes).value_or("").copy(&pages[edge], kPageBytes);
  }
  data.copy(pages.data() + (offset - start), data.size());
  return file.WriteAt(start, pages);
}

}  // namespace synod::storage
