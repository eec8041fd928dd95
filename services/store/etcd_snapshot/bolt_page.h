// The page format of bbolt, which etcd uses for its database and its snapshots.
//
//   page            ID u64, kind u16, element count u16, overflow page count u32,
//                   followed by the elements and then their keys and values
//   leaf element    flags u32, position u32, key length u32, value length u32
//   branch element  position u32, key length u32, child page u64
//   bucket          root page u64, sequence u64; stored in a leaf element with kBucketElementFlag
//   pages 0 and 1   a page header followed by Meta
//
// `position` is the offset of the key from the start of the element. A root page of 0 denotes an
// inline bucket, whose only page directly follows the bucket header. Of the two meta pages, the one
// with the higher transaction ID is current.
//
// Integers are little-endian. Each bucket is a B+tree. One top-level bucket contains all other
// buckets, and Meta::root_page points to its tree.
//
// Source: etcd-io/bbolt, internal/common.
#ifndef SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BOLT_PAGE_H_
#define SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BOLT_PAGE_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"

namespace synod::etcd_snapshot {

inline constexpr size_t kPageHeaderBytes = 16;
inline constexpr size_t kElementBytes = 16;

enum PageKind : uint16_t {
  kBranchPage = 0x01,
  kLeafPage = 0x02,
  kMetaPage = 0x04,
  kFreelistPage = 0x10
};

inline constexpr uint32_t kBucketElementFlag = 1;

struct PageHeader {
  uint64_t id = 0;
  uint16_t kind = 0;
  uint16_t element_count = 0;
  uint32_t overflow_page_count = 0;
};

struct Meta {
  uint32_t page_bytes = 0;
  uint64_t root_page = 0;
  uint64_t freelist_page = 0;  // ID of the page that lists the free pages.
  uint64_t page_count = 0;     // Number of pages in the file.
  uint64_t txid = 0;
};
inline constexpr size_t kMetaBytes = 64;

void AppendPageHeader(const PageHeader& header, std::string& out);
void AppendMeta(const Meta& meta, std::string& out);

// Precondition: bytes.size() >= kPageHeaderBytes.
PageHeader ReadPageHeader(absl::string_view bytes);
// Returns false unless `bytes` starts with a valid Meta.
bool ReadMeta(absl::string_view bytes, Meta* meta);

}  // namespace synod::etcd_snapshot

#endif  // SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BOLT_PAGE_H_
