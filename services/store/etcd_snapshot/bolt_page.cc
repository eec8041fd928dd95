#include "services/store/etcd_snapshot/bolt_page.h"

#include "common/base/bytes.h"

namespace synod::etcd_snapshot {
namespace {

constexpr uint32_t kMagic = 0xED0CDAED;  // Identifies a bbolt file.
constexpr uint32_t kVersion = 2;

// Returns the 64-bit FNV-1a hash that bbolt uses as the checksum of a meta page.
uint64_t ChecksumOf(absl::string_view bytes) {
  uint64_t hash = 0xcbf29ce484222325;
  for (const char c : bytes) hash = (hash ^ static_cast<uint8_t>(c)) * 0x100000001b3;
  return hash;
}

}  // namespace

void AppendPageHeader(const PageHeader& header, std::string& out) {
  AppendFixed(out, header.id);
  AppendFixed(out, header.kind);
  AppendFixed(out, header.element_count);
  AppendFixed(out, header.overflow_page_count);
}

PageHeader ReadPageHeader(absl::string_view bytes) {
  ByteReader reader(bytes);
  PageHeader header;
  header.id = reader.ReadFixed<uint64_t>();
  header.kind = reader.ReadFixed<uint16_t>();
  header.element_count = reader.ReadFixed<uint16_t>();
  header.overflow_page_count = reader.ReadFixed<uint32_t>();
  return header;
}

void AppendMeta(const Meta& meta, std::string& out) {
  const size_t begin = out.size();
  AppendFixed(out, kMagic);
  AppendFixed(out, kVersion);
  AppendFixed(out, meta.page_bytes);
  AppendFixed(out, uint32_t{0});  // flags
  AppendFixed(out, meta.root_page);
  AppendFixed(out, uint64_t{0});  // sequence of the root bucket
  AppendFixed(out, meta.freelist_page);
  AppendFixed(out, meta.page_count);
  AppendFixed(out, meta.txid);
  AppendFixed(out, ChecksumOf(absl::string_view(out).substr(begin)));
}

bool ReadMeta(absl::string_view bytes, Meta* meta) {
  ByteReader reader(bytes);
  const auto magic = reader.ReadFixed<uint32_t>();
  const auto version = reader.ReadFixed<uint32_t>();
  meta->page_bytes = reader.ReadFixed<uint32_t>();
  reader.ReadFixed<uint32_t>();
  meta->root_page = reader.ReadFixed<uint64_t>();
  reader.ReadFixed<uint64_t>();
  meta->freelist_page = reader.ReadFixed<uint64_t>();
  meta->page_count = reader.ReadFixed<uint64_t>();
  meta->txid = reader.ReadFixed<uint64_t>();
  const auto checksum = reader.ReadFixed<uint64_t>();
  return reader.ok() && magic == kMagic && version == kVersion &&
         checksum == ChecksumOf(bytes.substr(0, kMetaBytes - sizeof checksum));
}

}  // namespace synod::etcd_snapshot
