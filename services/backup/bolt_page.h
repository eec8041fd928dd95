// The pages of a bbolt file, which is what etcd stores in and what its snapshots are.
//
//   page       id u64, kind u16, number of elements u16, overflow u32: so many more pages belong to
//              it; the elements; their bytes
//   element    of a leaf: flags u32, place u32, key length u32, value length u32
//              of a branch: place u32, key length u32, page u64
//              `place` counts from the element's own first byte
//   bucket     a leaf's value with kBucketElement: root page u64, sequence u64. Root 0: the bucket
//              is so small that its only page follows right here
//   pages 0, 1 `Meta` behind the page's head: two copies, the one with the higher transaction
//   counts
//
// Numbers are little-endian. Each bucket is a B+tree; the one of all buckets begins at Meta::root.
//
// Source: etcd-io/bbolt, internal/common.
#ifndef SYNOD_SERVICES_BACKUP_BOLT_PAGE_H_
#define SYNOD_SERVICES_BACKUP_BOLT_PAGE_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"

namespace synod::backup {

inline constexpr size_t kPageHeaderBytes = 16;
inline constexpr size_t kElementBytes = 16;
inline constexpr size_t kBucketHeaderBytes = 16;

enum PageKind : uint16_t {
  kBranchPage = 0x01,
  kLeafPage = 0x02,
  kMetaPage = 0x04,
  kFreelistPage = 0x10
};

inline constexpr uint32_t kBucketElement = 1;

struct PageHeader {
  uint64_t id = 0;
  uint16_t kind = 0;
  uint16_t elements = 0;
  uint32_t overflow = 0;
};

struct Meta {
  uint32_t page_bytes = 0;
  uint64_t root = 0;
  uint64_t freelist_page = 0;  // the page that lists them
  uint64_t pages = 0;          // of the file
  uint64_t txid = 0;
};
inline constexpr size_t kMetaBytes = 64;

void AppendPageHeader(const PageHeader& header, std::string& out);
void AppendMeta(const Meta& meta, std::string& out);

// Precondition: kPageHeadBytes.
PageHeader ReadPageHeader(absl::string_view bytes);
// False unless `bytes` begin with an intact one.
bool ReadMeta(absl::string_view bytes, Meta* meta);

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_BOLT_PAGE_H_
