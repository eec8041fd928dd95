#include "tests/support/memory_engine.h"

#include <endian.h>

#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/check.h"

namespace synod::storage {
namespace {

const MemoryTree& ColumnOf(const MemoryImage& image, Column column) {
  return image[static_cast<size_t>(column)];
}

MemoryTree& ColumnOf(MemoryImage& image, Column column) {
  return image[static_cast<size_t>(column)];
}

bool Find(const MemoryTree& tree, absl::string_view key, std::string* value) {
  const std::string* const found = tree.Find(key);
  if (found != nullptr) *value = *found;
  return found != nullptr;
}

// The value log is the last tree of an image. It has one entry per append, keyed by the file number
// and the end offset. The entry for file 0 holds the highest file number that has been used.
std::string ValueLogKey(uint64_t file, uint64_t end) {
  std::string key;
  AppendFixed<uint64_t>(key, htobe64(file));
  AppendFixed<uint64_t>(key, htobe64(end));
  return key;
}

ValueExtent ExtentAt(const MemoryTree::Cursor& cursor) {
  ByteReader reader(cursor.key());
  const uint64_t file = be64toh(reader.ReadFixed<uint64_t>());
  const auto end = static_cast<uint32_t>(be64toh(reader.ReadFixed<uint64_t>()));
  const auto size = static_cast<uint32_t>(cursor.value().size());
  return {file, end - size, size};
}

uint64_t LastValueFile(const MemoryImage& image) {
  const std::string* const bytes = image.back().Find(ValueLogKey(0, 0));
  return bytes == nullptr ? 0 : ByteReader(*bytes).ReadFixed<uint64_t>();
}

absl::StatusOr<std::string> ReadValueLog(const MemoryImage& image, ValueExtent extent) {
  MemoryTree::Cursor cursor(image.back());
  std::string bytes;
  for (cursor.SeekAtLeast(ValueLogKey(extent.file, extent.offset + 1));
       cursor.valid() && ExtentAt(cursor).file == extent.file && bytes.size() < extent.size;
       cursor.Next()) {
    bytes.append(cursor.value(), extent.offset + bytes.size() - ExtentAt(cursor).offset,
                 extent.size - bytes.size());
  }
  if (!bytes.empty()) return bytes;
  return absl::DataLossError(absl::StrCat(ValueFileName(extent.file), " is missing"));
}

class MemoryBatch final : public EngineBatch {
 public:
  void Put(Column column, absl::string_view key, absl::string_view value) override {
    changes_.push_back({column, true, std::string(key), std::string(value)});
  }
  void Delete(Column column, absl::string_view key) override {
    changes_.push_back({column, false, std::string(key), {}});
  }
  void AppendValues(absl::string_view records) override { value_records_ = records; }
  void DeleteValueFile(uint64_t file) override { deleted_files_.push_back(file); }

  void ApplyTo(MemoryImage& image, ValueExtent& tail) const {
    MemoryTree& value_log = image.back();
    if (!value_records_.empty()) {
      std::string last_file;
      AppendFixed(last_file, tail.file);
      if (tail.empty()) value_log.Put(ValueLogKey(0, 0), last_file);
      tail.size += static_cast<uint32_t>(value_records_.size());
      value_log.Put(ValueLogKey(tail.file, tail.size), value_records_);
    }
    for (const uint64_t file : deleted_files_) {
      SYNOD_CHECK(file != tail.file && ReadValueLog(image, {file, 0, 1}).ok())
          << "no sealed value file " << file;
      value_log.EraseRange(ValueLogKey(file, 0), ValueLogKey(file + 1, 0));
    }
    for (const Change& change : changes_) {
      MemoryTree& tree = ColumnOf(image, change.column);
      if (change.is_put) {
        tree.Put(change.key, change.value);
      } else {
        tree.Erase(change.key);
      }
    }
  }

 private:
  struct Change {
    Column column;
    bool is_put;
    std::string key;
    std::string value;
  };
  std::vector<Change> changes_;
  absl::string_view value_records_;
  std::vector<uint64_t> deleted_files_;
};

class MemoryIterator final : public EngineIterator {
 public:
  MemoryIterator(const MemoryTree& tree, absl::string_view lower, absl::string_view upper)
      : cursor_(tree), lower_(lower), upper_(upper) {}

  void SeekToFirst() override { cursor_.SeekAtLeast(lower_); }
  void SeekToLast() override { upper_.empty() ? cursor_.SeekLast() : cursor_.SeekBelow(upper_); }
  bool Valid() const override {
    return cursor_.valid() && cursor_.key() >= lower_ && (upper_.empty() || cursor_.key() < upper_);
  }
  void Next() override { cursor_.Next(); }
  absl::string_view key() const override { return cursor_.key(); }
  absl::string_view value() const override { return cursor_.value(); }
  absl::Status status() const override { return absl::OkStatus(); }

 private:
  MemoryTree::Cursor cursor_;
  const std::string lower_;
  const std::string upper_;
};

class MemorySnapshot final : public EngineReader {
 public:
  explicit MemorySnapshot(MemoryImage image) : image_(std::move(image)) {}

  absl::StatusOr<bool> Get(Column column, absl::string_view key,
                           std::string* value) const override {
    return Find(ColumnOf(image_, column), key, value);
  }

  std::unique_ptr<EngineIterator> NewIterator(Column column, absl::string_view lower,
                                              absl::string_view upper) const override {
    return std::make_unique<MemoryIterator>(ColumnOf(image_, column), lower, upper);
  }

  absl::StatusOr<std::string> ReadValues(ValueExtent extent) const override {
    return ReadValueLog(image_, extent);
  }

 private:
  const MemoryImage image_;
};

// Readers hold the mutex only to copy the tree roots, and then traverse the trees without locking.
// This is safe because shared nodes are immutable.
class MemoryEngine final : public Engine {
 public:
  MemoryEngine(std::shared_ptr<MemoryDisk> disk, std::string dir, MemoryImage image)
      : disk_(std::move(disk)),
        dir_(std::move(dir)),
        tail_{.file = LastValueFile(image) + 1},
        image_(std::move(image)) {}

  absl::StatusOr<bool> Get(Column column, absl::string_view key,
                           std::string* value) const override {
    return Find(Tree(column), key, value);
  }

  std::unique_ptr<EngineIterator> NewIterator(Column column, absl::string_view lower,
                                              absl::string_view upper) const override {
    return std::make_unique<MemoryIterator>(Tree(column), lower, upper);
  }

  absl::StatusOr<std::string> ReadValues(ValueExtent extent) const override {
    return ReadValueLog(Image(), extent);
  }

  void OverwriteValue(ValueExtent address, absl::string_view value) {
    MemoryImage image = Image();
    MemoryTree::Cursor cursor(image.back());
    cursor.SeekAtLeast(ValueLogKey(address.file, address.offset + 1));
    std::string record;
    AppendValueRecord({address.file, 0, address.offset}, value, record);
    std::string records(cursor.value());
    records.replace(address.offset - ExtentAt(cursor).offset, address.size, record);
    image.back().Put(cursor.key(), records);
    Publish(std::move(image));
  }

  ValueExtent value_log_tail() const override { return tail_; }

  void SealValueLogTail() override {
    if (!tail_.empty()) tail_ = {.file = tail_.file + 1};
  }

  std::vector<ValueExtent> ListValueFiles() const override {
    std::vector<ValueExtent> files;
    MemoryTree::Cursor cursor(Image().back());
    for (cursor.SeekAtLeast(ValueLogKey(1, 0)); cursor.valid(); cursor.Next()) {
      const ValueExtent extent = ExtentAt(cursor);
      if (extent.offset == 0) files.push_back({.file = extent.file});
      files.back().size += extent.size;
    }
    return files;
  }

  std::unique_ptr<EngineBatch> NewBatch() override { return std::make_unique<MemoryBatch>(); }

  absl::Status Write(EngineBatch& batch) override {
    MemoryImage image = Image();
    static_cast<const MemoryBatch&>(batch).ApplyTo(image, tail_);
    Publish(std::move(image));
    return absl::OkStatus();
  }

  std::shared_ptr<const EngineReader> Snapshot() override {
    return std::make_shared<MemorySnapshot>(Image());
  }

  absl::Status Flush() override {
    disk_->Store(dir_, Image());
    return absl::OkStatus();
  }

  void OnLogApplied(uint64_t bytes) override { applied_log_bytes_ += bytes; }
  uint64_t applied_log_bytes() const { return applied_log_bytes_; }

  absl::StatusOr<bool> GetDurableMeta(absl::string_view key, std::string* value) override {
    return MemorySnapshot(disk_->Load(dir_)).Get(Column::kMeta, key, value);
  }

  absl::Status DropRange(Column column, absl::string_view lower, absl::string_view upper) override {
    MemoryImage image = Image();
    ColumnOf(image, column).EraseRange(lower, upper);
    Publish(std::move(image));
    return absl::OkStatus();
  }

  absl::Status Defragment(std::atomic<bool>*) override { return absl::OkStatus(); }

  absl::Status Checkpoint(const std::string& dir) override {
    SealValueLogTail();
    return disk_->Checkpoint(dir, Image());
  }

  uint64_t SizeBytes() const override { return SizeInUseBytes(); }

  uint64_t SizeInUseBytes() const override {
    uint64_t bytes = 0;
    for (const MemoryTree& tree : Image()) bytes += tree.bytes();
    return bytes;
  }

 private:
  MemoryImage Image() const {
    absl::MutexLock lock(&mutex_);
    return image_;
  }

  MemoryTree Tree(Column column) const {
    absl::MutexLock lock(&mutex_);
    return ColumnOf(image_, column);
  }

  // Uses swap() so that the old version is freed after the mutex is released.
  void Publish(MemoryImage image) {
    absl::MutexLock lock(&mutex_);
    image_.swap(image);
  }

  const std::shared_ptr<MemoryDisk> disk_;
  const std::string dir_;
  uint64_t applied_log_bytes_ = 0;
  ValueExtent tail_;
  mutable absl::Mutex mutex_;
  MemoryImage image_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

absl::StatusOr<std::unique_ptr<Engine>> OpenMemoryEngine(std::shared_ptr<MemoryDisk> disk,
                                                         const std::string& dir) {
  auto image = disk->Open(dir);
  if (!image.ok()) return image.status();
  return std::make_unique<MemoryEngine>(std::move(disk), dir, *std::move(image));
}

void OverwriteValue(Engine& engine, ValueExtent address, absl::string_view value) {
  static_cast<MemoryEngine&>(engine).OverwriteValue(address, value);
}

uint64_t AppliedLogBytes(const Engine& engine) {
  return static_cast<const MemoryEngine&>(engine).applied_log_bytes();
}

}  // namespace synod::storage
