// Builds a bbolt file out of records that come in order, in one pass and in memory that does not
// grow with them: a page is given out as soon as the next record does not fit into it, and only one
// open page for each level of the tree is kept.
//
// What a file begins with tells where it ends. So whoever cannot go back in what was written runs
// the writer twice: first to learn the number of pages.
//
// Thread-safety: none.
#ifndef SYNOD_SERVICES_BACKUP_BOLT_WRITER_H_
#define SYNOD_SERVICES_BACKUP_BOLT_WRITER_H_

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod::backup {

class BoltWriter {
 public:
  static constexpr size_t kPageBytes = 4096;

  // Appends whole pages to `out`, which the caller empties whenever it likes; it outlives this.
  explicit BoltWriter(std::string* out);

  // Names ascend, and so do the keys of a bucket; a key is not empty.
  void BeginBucket(absl::string_view name);
  void Add(absl::string_view key, absl::string_view value);
  // Last of all. There is at least one bucket.
  void Finish();

  // Of the file so far, its head included.
  uint64_t pages() const { return pages_; }

  // What stands before all that is appended to `out`. `pages` of the finished file.
  static std::string FileHeader(uint64_t pages);

 private:
  struct Element {
    uint32_t flags = 0;
    size_t offset = 0;  // of its key, in Node::bytes
    size_t key_bytes = 0;
    size_t value_bytes = 0;
    uint64_t page = 0;  // of a branch
  };
  struct Node {
    std::vector<Element> elements;
    std::string bytes;
  };

  void AddTo(size_t level, const Element& element, absl::string_view key, absl::string_view value);
  // Moves the first `elements` buffered elements of `level` to a new page, and returns its ID.
  uint64_t WritePage(size_t level, size_t elements);
  // Like WritePage(), but also adds the page to its parent.
  void WriteChild(size_t level, size_t elements);
  // Gives out what is open, and returns the root of the tree.
  uint64_t CloseAll();
  void EndBucket();

  std::string& out_;
  uint64_t pages_;
  std::vector<Node> levels_;                               // from the leaves up
  std::string bucket_;                                     // the open one's name
  std::vector<std::pair<std::string, uint64_t>> buckets_;  // the finished ones' names and roots
};

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_BOLT_WRITER_H_
