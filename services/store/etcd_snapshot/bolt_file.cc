#include "services/store/etcd_snapshot/bolt_file.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"

namespace synod::etcd_snapshot {
namespace {

// bbolt uses the page size of the operating system that created the file.
constexpr uint32_t kMinPageBytes = 1 << 10;
constexpr uint32_t kMaxPageBytes = 1 << 16;

// Maximum size of a page including its overflow pages. This is far more than the largest value that
// etcd would accept in practice.
constexpr uint64_t kMaxNodeBytes = 1 << 30;

// A deeper tree would need more than 2^64 pages, even with only two children per branch.
constexpr int kMaxTreeDepth = 64;
constexpr size_t kMaxBuckets = 1 << 10;

constexpr size_t kMaxReadAheadBytes = 96 << 10;

absl::Status CorruptPageError(uint64_t page, absl::string_view what) {
  return absl::DataLossError(absl::StrCat("corrupt snapshot: page ", page, " ", what));
}

bool IsValidPageSize(uint32_t bytes) {
  return bytes >= kMinPageBytes && bytes <= kMaxPageBytes && (bytes & (bytes - 1)) == 0;
}

// Returns the valid meta page with the highest transaction ID. The two meta pages are the first two
// pages of the file. If the first one is corrupt, the page size is unknown. This function therefore
// tries every possible page size to find the second one.
absl::StatusOr<std::optional<Meta>> FindMeta(const BoltFile::ReadAtFunction& read) {
  std::optional<Meta> found;
  for (uint32_t offset = 0; offset <= kMaxPageBytes;
       offset = offset == 0 ? kMinPageBytes : 2 * offset) {
    ASSIGN_OR_RETURN(const auto bytes, read(offset, kPageHeaderBytes + kMetaBytes));
    Meta meta;
    if (bytes.size() < kPageHeaderBytes) continue;
    if (!ReadMeta(absl::string_view(bytes).substr(kPageHeaderBytes), &meta)) continue;
    const bool is_first_or_second_page = offset == 0 || offset == meta.page_bytes;
    if (!IsValidPageSize(meta.page_bytes) || !is_first_or_second_page) continue;
    if (!found || meta.txid > found->txid) found = meta;
  }
  return found;
}

}  // namespace

struct BoltFile::WalkState {
  // Called for each leaf element with the element's flags.
  absl::FunctionRef<absl::Status(uint32_t flags, absl::string_view key, absl::string_view value)>
      visit;
  uint64_t visited_bytes = 0;  // Total size of the pages visited so far.
  std::string last_key{};      // Used to verify the key order.
  std::string buffer{};        // The result of the last read, which began at `buffer_offset`.
  uint64_t buffer_offset = 0;
  size_t used_bytes = 0;  // Total size of the requests that `buffer` has served.
};

absl::StatusOr<BoltFile> BoltFile::Open(ReadAtFunction read, uint64_t file_bytes) {
  ASSIGN_OR_RETURN(const std::optional<Meta> meta, FindMeta(read));
  if (!meta) {
    return absl::InvalidArgumentError(
        "not an etcd snapshot: no valid bbolt meta page found; if the file is compressed, "
        "decompress it first");
  }
  BoltFile file(std::move(read), *meta);
  const uint64_t page_count = file_bytes / file.meta_.page_bytes;
  if (file.meta_.page_count > page_count) {
    return absl::DataLossError(absl::StrCat("truncated snapshot: found ", page_count, " of ",
                                            file.meta_.page_count,
                                            " pages; copy or save the snapshot again"));
  }
  const auto add_bucket = [&file](uint32_t flags, absl::string_view name, absl::string_view value) {
    if (flags != kBucketElementFlag || file.buckets_.size() == kMaxBuckets) {
      return absl::DataLossError(
          "corrupt snapshot: root has a non-bucket entry or too many buckets");
    }
    file.buckets_.emplace(name, value);
    return absl::OkStatus();
  };
  WalkState state{add_bucket};
  RETURN_IF_ERROR(file.WalkPage(file.meta_.root_page, 0, state));
  return file;
}

absl::Status BoltFile::Walk(const std::string& bucket, Visitor visit) const {
  const auto found = buckets_.find(bucket);
  if (found == buckets_.end()) return absl::OkStatus();
  const auto visit_record = [&visit](uint32_t flags, absl::string_view key,
                                     absl::string_view value) {
    if (flags == 0) return visit(key, value);
    return absl::Status(absl::DataLossError("corrupt snapshot: unexpected nested bucket"));
  };
  WalkState state{visit_record};
  return WalkTree(found->second, state);
}

absl::Status BoltFile::WalkTree(absl::string_view bucket, WalkState& state) const {
  ByteReader header(bucket);
  const auto root = header.ReadFixed<uint64_t>();  // The next field, the sequence, is unused.
  header.ReadFixed<uint64_t>();
  if (!header.ok()) return absl::DataLossError("corrupt snapshot: bucket has no root page");
  if (root != 0) return WalkPage(root, 0, state);
  if (header.remaining().size() < kPageHeaderBytes)
    return CorruptPageError(0, "of an inline bucket is too short");
  return WalkElements(header.remaining(), 0, 0, state);
}

absl::Status BoltFile::WalkPage(uint64_t id, int depth, WalkState& state) const {
  ASSIGN_OR_RETURN(const absl::string_view page, ReadPage(id, state));
  // A valid tree references each page only once, so a traversal cannot read more bytes than the
  // file contains.
  state.visited_bytes += page.size();
  if (state.visited_bytes > bytes() || depth > kMaxTreeDepth)
    return CorruptPageError(id, "is part of a cycle");
  if (ReadPageHeader(page).kind == kLeafPage) return WalkElements(page, id, depth, state);
  return WalkElements(std::string(page), id, depth, state);  // Its children replace the buffer.
}

// Leaves mostly follow each other in the file. The read-ahead is proportional to the part of the
// previous read that was used, so no layout can cause much waste.
absl::StatusOr<absl::string_view> BoltFile::ReadAhead(uint64_t offset, size_t bytes,
                                                      WalkState& state) const {
  const uint64_t buffer_end = state.buffer_offset + state.buffer.size();
  if (offset < state.buffer_offset || offset + bytes > buffer_end) {
    const bool is_sequential =
        offset >= state.buffer_offset && offset <= buffer_end + meta_.page_bytes;
    const size_t extra_bytes =
        is_sequential ? std::min(2 * state.used_bytes, kMaxReadAheadBytes) : 0;
    ASSIGN_OR_RETURN(state.buffer, read_(offset, bytes + extra_bytes));
    state.buffer_offset = offset;
    state.used_bytes = 0;
  }
  state.used_bytes += bytes;
  return absl::string_view(state.buffer).substr(offset - state.buffer_offset, bytes);
}

absl::StatusOr<absl::string_view> BoltFile::ReadPage(uint64_t id, WalkState& state) const {
  if (id < 2 || id >= meta_.page_count)
    return CorruptPageError(id, "is referenced but does not exist");
  const uint64_t offset = id * meta_.page_bytes;
  absl::StatusOr<absl::string_view> page = ReadAhead(offset, meta_.page_bytes, state);
  if (!page.ok()) return page;
  if (page->size() < meta_.page_bytes) return CorruptPageError(id, "is truncated");
  const PageHeader header = ReadPageHeader(*page);
  if (header.id != id) return CorruptPageError(id, "has a mismatched page ID");
  if (header.overflow_page_count == 0) return page;
  const uint64_t bytes = (uint64_t{header.overflow_page_count} + 1) * meta_.page_bytes;
  if (header.overflow_page_count >= meta_.page_count - id || bytes > kMaxNodeBytes) {
    return CorruptPageError(id, "has an invalid overflow count");
  }
  page = ReadAhead(offset, bytes, state);
  if (page.ok() && page->size() < bytes) return CorruptPageError(id, "is truncated");
  return page;
}

absl::Status BoltFile::WalkElements(absl::string_view page, uint64_t id, int depth,
                                    WalkState& state) const {
  const PageHeader header = ReadPageHeader(page);
  const bool is_leaf = header.kind == kLeafPage;
  if (!is_leaf && header.kind != kBranchPage)
    return CorruptPageError(id, "is neither a leaf nor a branch");
  ByteReader elements(page.substr(kPageHeaderBytes));
  uint64_t used_bytes = 0;  // Elements must not overlap, so their total size must fit in the page.
  for (size_t i = 0; i < header.element_count; ++i) {
    const uint32_t flags = is_leaf ? elements.ReadFixed<uint32_t>() : 0;
    const uint64_t key_offset = elements.ReadFixed<uint32_t>();
    const uint64_t key_bytes = elements.ReadFixed<uint32_t>();
    const uint64_t child_page = is_leaf ? 0 : elements.ReadFixed<uint64_t>();
    const uint64_t value_bytes = is_leaf ? elements.ReadFixed<uint32_t>() : 0;
    const uint64_t begin = kPageHeaderBytes + i * kElementBytes + key_offset;
    used_bytes += key_bytes + value_bytes;
    if (!elements.ok() || key_bytes == 0 || begin + key_bytes + value_bytes > page.size() ||
        used_bytes > page.size()) {
      return CorruptPageError(id, "has out-of-bounds elements");
    }
    absl::Status status;
    if (is_leaf) {
      const absl::string_view key = page.substr(begin, key_bytes);
      if (key <= state.last_key) return CorruptPageError(id, "has keys out of order");
      state.last_key.assign(key.data(), key.size());
      status = state.visit(flags, key, page.substr(begin + key_bytes, value_bytes));
    } else {
      status = WalkPage(child_page, depth + 1, state);
    }
    if (!status.ok()) return status;
  }
  return absl::OkStatus();
}

}  // namespace synod::etcd_snapshot
