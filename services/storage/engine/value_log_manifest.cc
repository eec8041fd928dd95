#include "services/storage/engine/value_log_manifest.h"

#include <rocksdb/write_batch.h>

#include <memory>
#include <string>

#include "absl/strings/strip.h"
#include "common/base/bytes.h"
#include "services/storage/engine/rocksdb_status.h"

namespace synod::storage {
namespace {

constexpr char kManifestPrefix[] = "engine.values.";
constexpr char kFileKeyPrefix[] = "engine.values.file.";
constexpr char kLastFileKey[] = "engine.values.last";

std::string EncodeFixed(auto number) {
  std::string bytes;
  AppendFixed(bytes, number);
  return bytes;
}

std::string FileKey(uint64_t file) {
  return kFileKeyPrefix + EncodeFixed(file);
}

bool DecodeManifestRecord(absl::string_view key, absl::string_view bytes,
                          ValueLog::Manifest& manifest) {
  ByteReader reader(bytes);
  if (key == kLastFileKey) {
    manifest.last_file = reader.ReadFixed<uint64_t>();
    return reader.done();
  }
  if (!absl::ConsumePrefix(&key, kFileKeyPrefix)) return false;
  ByteReader key_reader(key);
  manifest.files.push_back(
      {.file = key_reader.ReadFixed<uint64_t>(), .size = reader.ReadFixed<uint32_t>()});
  return key_reader.done() && reader.done();
}

}  // namespace

rocksdb::Status UpdateValueLogManifest(ValueExtent tail, const ValueLogChanges& changes,
                                       rocksdb::WriteBatch& batch) {
  rocksdb::Status status;
  if (!changes.appended_records.empty()) {
    const auto size = static_cast<uint32_t>(tail.size + changes.appended_records.size());
    status = batch.Put(FileKey(tail.file), EncodeFixed(size));
    if (status.ok() && tail.empty()) status = batch.Put(kLastFileKey, EncodeFixed(tail.file));
  }
  for (const uint64_t file : changes.deleted_files) {
    if (status.ok()) status = batch.Delete(FileKey(file));
  }
  return status;
}

absl::Status RecoverValueLog(rocksdb::DB& db, ValueLog& log) {
  ValueLog::Manifest manifest;
  const std::unique_ptr<rocksdb::Iterator> it(db.NewIterator({}));
  for (it->Seek(kManifestPrefix); it->Valid() && it->key().starts_with(kManifestPrefix);
       it->Next()) {
    if (!DecodeManifestRecord(it->key().ToString(), it->value().ToString(), manifest)) {
      return absl::DataLossError("engine: corrupt value log manifest");
    }
  }
  if (!it->status().ok()) return FromRocksdbRead(it->status(), "read value log manifest");
  return log.Recover(manifest);
}

}  // namespace synod::storage
