#include "services/store/etcd_snapshot/bolt_writer.h"

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "services/store/etcd_snapshot/bolt_page.h"

namespace synod::etcd_snapshot {
namespace {

// The header of a bbolt file consists of two meta pages and an empty freelist page.
constexpr uint64_t kHeaderPageCount = 3;
constexpr uint64_t kFreelistPageId = 2;

void PadToPageBoundary(std::string& out) {
  out.append(
      (BoltWriter::kPageBytes - out.size() % BoltWriter::kPageBytes) % BoltWriter::kPageBytes,
      '\0');
}

}  // namespace

BoltWriter::BoltWriter(std::string* out) : out_(*out), page_count_(kHeaderPageCount) {}

std::string BoltWriter::FileHeader(uint64_t page_count) {
  std::string header;
  // The root bucket is written last and fits in one page.
  Meta meta{.page_bytes = kPageBytes,
            .root_page = page_count - 1,
            .freelist_page = kFreelistPageId,
            .page_count = page_count};
  for (const uint64_t meta_page_id : {0, 1}) {
    meta.txid = meta_page_id;
    AppendPageHeader({.id = meta_page_id, .kind = kMetaPage}, header);
    AppendMeta(meta, header);
    PadToPageBoundary(header);
  }
  AppendPageHeader({.id = kFreelistPageId, .kind = kFreelistPage}, header);
  PadToPageBoundary(header);
  return header;
}

void BoltWriter::BeginBucket(absl::string_view name) {
  if (!current_bucket_.empty()) EndBucket();
  SYNOD_CHECK(current_bucket_ < name) << name;
  current_bucket_ = std::string(name);
  levels_.resize(1);
}

void BoltWriter::Add(absl::string_view key, absl::string_view value) {
  SYNOD_CHECK(!key.empty() && !current_bucket_.empty());
  AddToLevel(0, {}, key, value);
}

void BoltWriter::AddToLevel(size_t level, const Element& element, absl::string_view key,
                            absl::string_view value) {
  if (level == levels_.size()) levels_.emplace_back();
  Node& node = levels_[level];
  node.elements.push_back(element);
  node.elements.back().offset = node.bytes.size();
  node.elements.back().key_bytes = key.size();
  node.elements.back().value_bytes = value.size();
  node.bytes.append(key.data(), key.size());
  node.bytes.append(value.data(), value.size());

  // bbolt requires at least two children on every branch page, even if their keys overflow the
  // page. On branch levels, hold back two elements so that the level's last page also has at least
  // two.
  const size_t min_elements = level == 0 ? 1 : 2;
  const size_t element_count = node.elements.size();
  const size_t bytes = kPageHeaderBytes + kElementBytes * element_count + node.bytes.size();
  if (bytes <= kPageBytes || element_count < 2 * min_elements) return;
  WritePageAndLinkToParent(level, element_count - min_elements);
}

void BoltWriter::WritePageAndLinkToParent(size_t level, size_t element_count) {
  const Node& node = levels_[level];
  const std::string first_key = node.bytes.substr(0, node.elements.front().key_bytes);
  AddToLevel(level + 1, {.child_page = WritePage(level, element_count)}, first_key, {});
}

uint64_t BoltWriter::WritePage(size_t level, size_t element_count) {
  Node& node = levels_[level];
  const size_t data_bytes = element_count < node.elements.size()
                                ? node.elements[element_count].offset
                                : node.bytes.size();
  const size_t bytes = kPageHeaderBytes + kElementBytes * element_count + data_bytes;
  const uint64_t pages = (bytes + kPageBytes - 1) / kPageBytes;
  const uint64_t id = page_count_;
  AppendPageHeader({.id = id,
                    .kind = level == 0 ? kLeafPage : kBranchPage,
                    .element_count = static_cast<uint16_t>(element_count),
                    .overflow_page_count = static_cast<uint32_t>(pages - 1)},
                   out_);
  for (size_t i = 0; i < element_count; ++i) {
    const Element& element = node.elements[i];
    const auto position =
        static_cast<uint32_t>(kElementBytes * (element_count - i) + element.offset);
    if (level == 0) AppendFixed(out_, element.flags);
    AppendFixed(out_, position);
    AppendFixed(out_, static_cast<uint32_t>(element.key_bytes));
    if (level == 0) {
      AppendFixed(out_, static_cast<uint32_t>(element.value_bytes));
    } else {
      AppendFixed(out_, element.child_page);
    }
  }
  out_.append(node.bytes, 0, data_bytes);
  out_.append(pages * kPageBytes - bytes, '\0');
  page_count_ += pages;
  node.elements.erase(node.elements.begin(), node.elements.begin() + element_count);
  node.bytes.erase(0, data_bytes);
  for (Element& element : node.elements) element.offset -= data_bytes;
  return id;
}

uint64_t BoltWriter::FlushAllLevels() {
  size_t level = 0;
  for (; level + 1 < levels_.size(); ++level)
    WritePageAndLinkToParent(level, levels_[level].elements.size());
  return WritePage(level, levels_[level].elements.size());
}

void BoltWriter::EndBucket() {
  finished_buckets_.emplace_back(current_bucket_, FlushAllLevels());
}

void BoltWriter::Finish() {
  EndBucket();
  levels_.assign(1, Node());
  for (const auto& [name, root] : finished_buckets_) {
    std::string value;
    AppendFixed(value, root);
    AppendFixed(value, uint64_t{0});  // The bucket's sequence counter.
    AddToLevel(0, {.flags = kBucketElementFlag}, name, value);
  }
  SYNOD_CHECK(levels_.size() == 1) << finished_buckets_.size() << " buckets";
  FlushAllLevels();
}

}  // namespace synod::etcd_snapshot
