// Stores in each RocksDB table an upper bound on the log slots that wrote its contents.
//
// Thread safety: all methods are thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_TABLE_SLOTS_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_TABLE_SLOTS_H_

#include <rocksdb/table_properties.h>

#include <atomic>
#include <cstdint>
#include <string>

#include "absl/strings/numbers.h"
#include "common/base/ids.h"

namespace synod::storage {

class TableSlots final : public rocksdb::TablePropertiesCollectorFactory {
 public:
  // See Engine::SetSlot().
  void Set(Slot slot) { slot_ = slot.value(); }

  // Also returns true if the table has no bound.
  static bool MayHaveWritesAfter(Slot slot, const rocksdb::TableProperties& table) {
    const auto found = table.user_collected_properties.find(kProperty);
    uint64_t bound = 0;
    return found == table.user_collected_properties.end() ||
           !absl::SimpleAtoi(found->second, &bound) || bound > slot.value();
  }

  const char* Name() const override { return "TableSlots"; }
  // A table's contents have been written to the database before the table is created.
  rocksdb::TablePropertiesCollector* CreateTablePropertiesCollector(Context) override {
    return new Collector(slot_);
  }

 private:
  static constexpr char kProperty[] = "synod.max_slot";

  class Collector final : public rocksdb::TablePropertiesCollector {
   public:
    explicit Collector(uint64_t slot) : slot_(slot) {}

    const char* Name() const override { return "TableSlots"; }
    rocksdb::Status AddUserKey(const rocksdb::Slice&, const rocksdb::Slice&, rocksdb::EntryType,
                               rocksdb::SequenceNumber, uint64_t) override {
      return rocksdb::Status::OK();
    }
    rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
      if (slot_ != 0) properties->emplace(kProperty, std::to_string(slot_));
      return rocksdb::Status::OK();
    }
    rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }

   private:
    const uint64_t slot_;
  };

  std::atomic<uint64_t> slot_{0};
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_TABLE_SLOTS_H_
