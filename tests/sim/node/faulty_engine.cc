#include "tests/sim/node/faulty_engine.h"

#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/format.h"
#include "tests/support/memory_engine.h"

namespace synod::sim {
namespace {

// These keys sort before those of the state machine.
constexpr char kFlippedBytesKey[] = "!flipped-bytes";
constexpr char kDamagedTableKey[] = "!damaged-table";
constexpr char kCorruptMarkKey[] = "!corrupt";
constexpr auto kMetaTree = static_cast<size_t>(storage::Column::kMeta);

absl::Status DamagedTableError() {
  return absl::DataLossError("engine: checksum mismatch in a table");
}

// Fails when it reaches `damaged_key`.
class DamagedIterator final : public storage::EngineIterator {
 public:
  DamagedIterator(std::unique_ptr<EngineIterator> base, std::string damaged_key)
      : base_(std::move(base)), damaged_key_(std::move(damaged_key)) {}

  void SeekToFirst() override { base_->SeekToFirst(); }
  void SeekToLast() override { base_->SeekToLast(); }
  bool Valid() const override { return base_->Valid() && key() != damaged_key_; }
  void Next() override { base_->Next(); }
  absl::string_view key() const override { return base_->key(); }
  absl::string_view value() const override { return base_->value(); }
  absl::Status status() const override {
    return base_->Valid() && !Valid() ? DamagedTableError() : base_->status();
  }

 private:
  const std::unique_ptr<EngineIterator> base_;
  const std::string damaged_key_;
};

}  // namespace

// Applies the engine's current damage to the data of `base`.
class FaultyEngine::Reader final : public storage::EngineReader {
 public:
  Reader(const FaultyEngine& engine, std::shared_ptr<const EngineReader> base)
      : engine_(engine), base_(std::move(base)) {}

  absl::StatusOr<bool> Get(Column column, absl::string_view key,
                           std::string* value) const override {
    if (engine_.HasDamageIn(column) && engine_.damaged_key_ == key) return DamagedTableError();
    return base_->Get(column, key, value);
  }

  std::unique_ptr<storage::EngineIterator> NewIterator(Column column, absl::string_view lower,
                                                       absl::string_view upper) const override {
    auto iterator = base_->NewIterator(column, lower, upper);
    if (!engine_.HasDamageIn(column)) return iterator;
    return std::make_unique<DamagedIterator>(std::move(iterator), *engine_.damaged_key_);
  }

  absl::StatusOr<std::string> ReadValues(ValueExtent extent) const override {
    RETURN_IF_ERROR(engine_.DrawReadError());
    ASSIGN_OR_RETURN(std::string bytes, base_->ReadValues(extent));
    const auto& flipped = engine_.flipped_bytes_;
    const auto end = flipped.lower_bound({extent.file, extent.offset + bytes.size()});
    for (auto it = flipped.lower_bound({extent.file, extent.offset}); it != end; ++it)
      bytes[it->second - extent.offset] ^= 1;
    return bytes;
  }

  absl::Status RewriteValue(ValueExtent address, absl::string_view value) const override {
    World& world = engine_.world_;
    const absl::StatusOr<std::string> original = base_->ReadValues(address);
    if (!original.ok()) {
      world.verdict.Fail("R1: a garbage-collected value was treated as damaged");
    } else if (original->substr(storage::kValueHeaderBytes) != value) {
      world.verdict.Fail("R1: a repair wrote a value that differs from the original");
    }
    if (engine_.rewrite_mode_ == RewriteMode::kFail) {
      world.coverage.Hit(CoveragePoint::kValueNotRewritable);
      return absl::DataLossError("engine: the record is still unreadable");
    }
    if (engine_.rewrite_mode_ == RewriteMode::kSucceed) engine_.RestoreValue(address);
    world.coverage.Hit(CoveragePoint::kValueRepaired);
    return absl::OkStatus();
  }

 private:
  const FaultyEngine& engine_;
  const std::shared_ptr<const EngineReader> base_;
};

absl::StatusOr<std::unique_ptr<FaultyEngine>> FaultyEngine::Open(
    World& world, std::shared_ptr<storage::MemoryDisk> disk, const std::string& dir) {
  ASSIGN_OR_RETURN(auto base, storage::OpenMemoryEngine(disk, dir));
  if (disk->Load(dir)[kMetaTree].Find(kCorruptMarkKey) != nullptr)
    return absl::DataLossError("the state is marked as corrupt");
  std::unique_ptr<FaultyEngine> engine(
      new FaultyEngine(world, std::move(disk), dir, std::move(base)));
  engine->LoadDamage();
  return engine;
}

void FaultyEngine::MarkCorrupt(storage::MemoryDisk& disk, const std::string& dir) {
  storage::MemoryImage image = disk.Load(dir);
  image[kMetaTree].Put(kCorruptMarkKey, "");
  disk.Store(dir, std::move(image));
}

void FaultyEngine::CopyUnmarked(storage::MemoryDisk& disk, const std::string& from,
                                const std::string& to) {
  storage::MemoryImage image = disk.Load(from);
  image[kMetaTree].Erase(kCorruptMarkKey);
  disk.Store(to, std::move(image));
}

absl::Status FaultyEngine::DrawReadError() const {
  return device_ == nullptr ? absl::OkStatus() : device_->DrawReadError(dir_);
}

void FaultyEngine::LoadDamage() {
  const storage::MemoryTree meta = disk_->Load(dir_)[kMetaTree];
  if (const std::string* key = meta.Find(kDamagedTableKey)) {
    damaged_column_ = static_cast<Column>(key->front());
    damaged_key_ = key->substr(1);
  }
  const std::string* const bytes = meta.Find(kFlippedBytesKey);
  if (bytes == nullptr) return;
  for (ByteReader reader(*bytes); !reader.done();) {
    const auto file = reader.ReadFixed<uint64_t>();
    const auto offset = static_cast<uint32_t>(reader.ReadFixed<uint64_t>());
    // The address of a value that was not flushed may be reused.
    if (base_->ReadValues({file, offset, 1}).ok()) flipped_bytes_.emplace(file, offset);
  }
}

void FaultyEngine::SaveDamage() const {
  storage::MemoryImage image = disk_->Load(dir_);
  storage::MemoryTree& meta = image[kMetaTree];
  std::string bytes;
  for (const auto& [file, offset] : flipped_bytes_) {
    AppendFixed(bytes, file);
    AppendFixed(bytes, offset);
  }
  if (!bytes.empty() || meta.Find(kFlippedBytesKey) != nullptr) meta.Put(kFlippedBytesKey, bytes);
  if (damaged_key_) meta.Put(kDamagedTableKey, static_cast<char>(damaged_column_) + *damaged_key_);
  disk_->Store(dir_, std::move(image));
}

std::map<kv::VersionId, storage::ValueExtent> FaultyEngine::ListValues(bool include_history) const {
  std::map<kv::VersionId, ValueExtent> values;
  const auto add = [&](absl::string_view key, const kv::Version& version) {
    if (!version.value_address.empty())
      values[{std::string(key), version.position}] = version.value_address;
  };
  auto it = base_->NewIterator(Column::kCurrent, {}, {});
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    if (kv::NewestRecord newest; kv::DecodeNewest(it->value(), &newest))
      add(it->key(), newest.version);
  }
  if (!include_history) return values;
  it = base_->NewIterator(Column::kHistory, {}, {});
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    kv::Position position;
    absl::string_view key;
    kv::HistoryRecord record;
    if (kv::DecodeHistoryKey(it->key(), &position, &key) &&
        kv::DecodeHistory(it->value(), &record) && record.replaced) {
      add(key, record.replaced->version);
    }
  }
  return values;
}

void FaultyEngine::DamageValue(ValueExtent address, Random& random) {
  const uint64_t offset = random.Below(address.size);
  flipped_bytes_.emplace(address.file, address.offset + offset);
  // Without its checksum, the value is harder to find in the log.
  if (offset % 2 == 0)
    flipped_bytes_.emplace(address.file, address.offset + storage::kValueHeaderBytes - 1);
  SaveDamage();
}

void FaultyEngine::DamageTable(Column column, std::string key) {
  damaged_column_ = column;
  damaged_key_ = std::move(key);
  SaveDamage();
}

void FaultyEngine::RestoreValue(ValueExtent address) const {
  flipped_bytes_.erase(flipped_bytes_.lower_bound({address.file, address.offset}),
                       flipped_bytes_.lower_bound({address.file, address.end()}));
  SaveDamage();
}

bool FaultyEngine::IsDamaged(ValueExtent address) const {
  return flipped_bytes_.lower_bound({address.file, address.offset}) !=
         flipped_bytes_.lower_bound({address.file, address.end()});
}

absl::StatusOr<bool> FaultyEngine::Get(Column column, absl::string_view key,
                                       std::string* value) const {
  return Reader(*this, base_).Get(column, key, value);
}

std::unique_ptr<storage::EngineIterator> FaultyEngine::NewIterator(Column column,
                                                                   absl::string_view lower,
                                                                   absl::string_view upper) const {
  return Reader(*this, base_).NewIterator(column, lower, upper);
}

absl::StatusOr<std::string> FaultyEngine::ReadValues(ValueExtent extent) const {
  return Reader(*this, base_).ReadValues(extent);
}

absl::Status FaultyEngine::RewriteValue(ValueExtent address, absl::string_view value) const {
  return Reader(*this, base_).RewriteValue(address, value);
}

std::shared_ptr<const storage::EngineReader> FaultyEngine::Snapshot() {
  return std::make_shared<Reader>(*this, base_->Snapshot());
}

absl::Status FaultyEngine::Flush() {
  const bool is_marked = disk_->Load(dir_)[kMetaTree].Find(kCorruptMarkKey) != nullptr;
  RETURN_IF_ERROR(base_->Flush());
  if (is_marked) MarkCorrupt(*disk_, dir_);  // A real mark is a separate file.
  SaveDamage();
  return absl::OkStatus();
}

absl::Status FaultyEngine::Checkpoint(const std::string& dir) {
  SealValueLogTail();
  RETURN_IF_ERROR(Flush());
  return disk_->Checkpoint(dir, disk_->Load(dir_));
}

absl::StatusOr<uint64_t> FaultyEngine::VerifyTable(const std::string&) const {
  RETURN_IF_ERROR(DrawReadError());
  if (has_damaged_table()) return DamagedTableError();
  return SizeBytes();
}

}  // namespace synod::sim
