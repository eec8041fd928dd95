#include "services/backup/bolt_page.h"

#include "common/base/bytes.h"

namespace synod::backup {
namespace {

constexpr uint32_t kMagic = 0xED0CDAED;
constexpr uint32_t kVersion = 2;

// FNV-1a.
uint64_t ChecksumOf(absl::string_view bytes) {
  uint64_t hash = 0xcbf29ce484222325;
  for (const char c : bytes) hash = (hash ^ static_cast<uint8_t>(c)) * 0x100000001b3;
  return hash;
}

}  // namespace

void AppendPageHeader(const PageHeader& header, std::string& out) {
  AppendFixed(out, header.id);
  AppendFixed(out, header.kind);
  AppendFixed(out, header.elements);
  AppendFixed(out, header.overflow);
}

PageHeader ReadPageHeader(absl::string_view bytes) {
  ByteReader reader(bytes);
  PageHeader header;
  header.id = reader.Fixed<uint64_t>();
  header.kind = reader.Fixed<uint16_t>();
  header.elements = reader.Fixed<uint16_t>();
  header.overflow = reader.Fixed<uint32_t>();
  return header;
}

void AppendMeta(const Meta& meta, std::string& out) {
  const size_t begin = out.size();
  AppendFixed(out, kMagic);
  AppendFixed(out, kVersion);
  AppendFixed(out, meta.page_bytes);
  AppendFixed(out, uint32_t{0});  // flags
  AppendFixed(out, meta.root);
  AppendFixed(out, uint64_t{0});  // sequence of the root bucket
  AppendFixed(out, meta.freelist_page);
  AppendFixed(out, meta.pages);
  AppendFixed(out, meta.txid);
  AppendFixed(out, ChecksumOf(absl::string_view(out).substr(begin)));
}

bool ReadMeta(absl::string_view bytes, Meta* meta) {
  ByteReader reader(bytes);
  const auto magic = reader.Fixed<uint32_t>();
  const auto version = reader.Fixed<uint32_t>();
  meta->page_bytes = reader.Fixed<uint32_t>();
  reader.Fixed<uint32_t>();
  meta->root = reader.Fixed<uint64_t>();
  reader.Fixed<uint64_t>();
  meta->freelist_page = reader.Fixed<uint64_t>();
  meta->pages = reader.Fixed<uint64_t>();
  meta->txid = reader.Fixed<uint64_t>();
  const auto checksum = reader.Fixed<uint64_t>();
  return reader.ok() && magic == kMagic && version == kVersion &&
         checksum == ChecksumOf(bytes.substr(0, kMetaBytes - sizeof checksum));
}

}  // namespace synod::backup
