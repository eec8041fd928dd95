#include "services/backup/bolt_writer.h"

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "services/backup/bolt_page.h"

namespace synod::backup {
namespace {

// The file header consists of two meta pages and an empty freelist page.
constexpr uint64_t kHeaderPages = 3;
constexpr uint64_t kFreelistPageId = 2;

void PadPage(std::string& out) {
  out.append(
      (BoltWriter::kPageBytes - out.size() % BoltWriter::kPageBytes) % BoltWriter::kPageBytes,
      '\0');
}

}  // namespace

BoltWriter::BoltWriter(std::string* out) : out_(*out), pages_(kHeaderPages) {}

std::string BoltWriter::FileHeader(uint64_t pages) {
  std::string header;
  // The root bucket is written last and fits in one page.
  Meta meta{.page_bytes = kPageBytes,
            .root = pages - 1,
            .freelist_page = kFreelistPageId,
            .pages = pages};
  for (const uint64_t copy : {0, 1}) {
    meta.txid = copy;
    AppendPageHeader({.id = copy, .kind = kMetaPage}, header);
    AppendMeta(meta, header);
    PadPage(header);
  }
  AppendPageHeader({.id = kFreelistPageId, .kind = kFreelistPage}, header);
  PadPage(header);
  return header;
}

void BoltWriter::BeginBucket(absl::string_view name) {
  if (!bucket_.empty()) EndBucket();
  SYNOD_CHECK(bucket_ < name) << name;
  bucket_ = std::string(name);
  levels_.resize(1);
}

void BoltWriter::Add(absl::string_view key, absl::string_view value) {
  SYNOD_CHECK(!key.empty() && !bucket_.empty());
  AddTo(0, {}, key, value);
}

void BoltWriter::AddTo(size_t level, const Element& element, absl::string_view key,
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
  // page. Keep two back, because they may be the last elements of this level.
  const size_t min_elements = level == 0 ? 1 : 2;
  const size_t elements = node.elements.size();
  const size_t bytes = kPageHeaderBytes + kElementBytes * elements + node.bytes.size();
  if (bytes <= kPageBytes || elements < 2 * min_elements) return;
  WriteChild(level, elements - min_elements);
}

void BoltWriter::WriteChild(size_t level, size_t elements) {
  const Node& node = levels_[level];
  const std::string first_key = node.bytes.substr(0, node.elements.front().key_bytes);
  AddTo(level + 1, {.page = WritePage(level, elements)}, first_key, {});
}

uint64_t BoltWriter::WritePage(size_t level, size_t elements) {
  Node& node = levels_[level];
  const size_t data_bytes =
      elements < node.elements.size() ? node.elements[elements].offset : node.bytes.size();
  const size_t bytes = kPageHeaderBytes + kElementBytes * elements + data_bytes;
  const uint64_t pages = (bytes + kPageBytes - 1) / kPageBytes;
  const uint64_t id = pages_;
  AppendPageHeader({.id = id,
                    .kind = level == 0 ? kLeafPage : kBranchPage,
                    .elements = static_cast<uint16_t>(elements),
                    .overflow = static_cast<uint32_t>(pages - 1)},
                   out_);
  for (size_t i = 0; i < elements; ++i) {
    const Element& element = node.elements[i];
    const auto position = static_cast<uint32_t>(kElementBytes * (elements - i) + element.offset);
    if (level == 0) AppendFixed(out_, element.flags);
    AppendFixed(out_, position);
    AppendFixed(out_, static_cast<uint32_t>(element.key_bytes));
    if (level == 0) {
      AppendFixed(out_, static_cast<uint32_t>(element.value_bytes));
    } else {
      AppendFixed(out_, element.page);
    }
  }
  out_.append(node.bytes, 0, data_bytes);
  out_.append(pages * kPageBytes - bytes, '\0');
  pages_ += pages;
  node.elements.erase(node.elements.begin(), node.elements.begin() + elements);
  node.bytes.erase(0, data_bytes);
  for (Element& element : node.elements) element.offset -= data_bytes;
  return id;
}

uint64_t BoltWriter::CloseAll() {
  size_t level = 0;
  for (; level + 1 < levels_.size(); ++level) WriteChild(level, levels_[level].elements.size());
  return WritePage(level, levels_[level].elements.size());
}

void BoltWriter::EndBucket() {
  buckets_.emplace_back(bucket_, CloseAll());
}

void BoltWriter::Finish() {
  EndBucket();
  levels_.assign(1, Node());
  for (const auto& [name, root] : buckets_) {
    std::string value;
    AppendFixed(value, root);
    AppendFixed(value, uint64_t{0});
    AddTo(0, {.flags = kBucketElement}, name, value);
  }
  SYNOD_CHECK(levels_.size() == 1) << buckets_.size() << " buckets";
  CloseAll();
}

}  // namespace synod::backup
