// Builds a bbolt file from sorted records in a single pass with bounded memory. A page is written
// out as soon as it is full, so the writer buffers only one page for each level of the tree.
//
// The file header contains the total page count. If the output is not seekable, the caller must run
// the writer twice and use the first run to count the pages.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BOLT_WRITER_H_
#define SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BOLT_WRITER_H_

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod::etcd_snapshot {

class BoltWriter {
 public:
  static constexpr size_t kPageBytes = 4096;

  // The writer appends whole pages to `out`, which must outlive it. The caller may drain `out` at
  // any time.
  explicit BoltWriter(std::string* out);

  // Bucket names, and the keys within a bucket, must be in ascending order. Keys must not be empty.
  void BeginBucket(absl::string_view name);
  void Add(absl::string_view key, absl::string_view value);
  // Completes the file. Must be called last, after at least one BeginBucket() call.
  void Finish();

  // Returns the number of pages written so far, including the file header.
  uint64_t page_count() const { return page_count_; }

  // Returns the header that must precede the data appended to `out`. `page_count` is the number of
  // pages in the finished file.
  static std::string FileHeader(uint64_t page_count);

 private:
  struct Element {
    uint32_t flags = 0;
    size_t offset = 0;  // Offset of the key in Node::bytes.
    size_t key_bytes = 0;
    size_t value_bytes = 0;
    uint64_t child_page = 0;  // Child page ID, for branch elements.
  };
  struct Node {
    std::vector<Element> elements;
    std::string bytes;
  };

  void AddToLevel(size_t level, const Element& element, absl::string_view key,
                  absl::string_view value);
  // Moves the first `element_count` buffered elements of `level` to a new page. Returns the page
  // ID.
  uint64_t WritePage(size_t level, size_t element_count);
  // Like WritePage(), but also adds the page to its parent.
  void WritePageAndLinkToParent(size_t level, size_t element_count);
  // Writes all buffered elements and returns the ID of the root page.
  uint64_t FlushAllLevels();
  void EndBucket();

  std::string& out_;
  uint64_t page_count_;
  std::vector<Node> levels_;  // Unfinished page per level, leaf first.
  std::string current_bucket_;
  std::vector<std::pair<std::string, uint64_t>> finished_buckets_;  // Names and root page IDs.
};

}  // namespace synod::etcd_snapshot

#endif  // SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BOLT_WRITER_H_
