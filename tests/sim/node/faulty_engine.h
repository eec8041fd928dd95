// The storage engine of a simulated node: an in-memory engine whose values and tables can be
// damaged. Like damage to a file, the damage affects all views, survives a restart and is copied to
// checkpoints. The underlying engine keeps the original data, against which repairs are checked.
//
// Not thread-safe. Used by a single simulation run.
#ifndef SYNOD_TESTS_SIM_NODE_FAULTY_ENGINE_H_
#define SYNOD_TESTS_SIM_NODE_FAULTY_ENGINE_H_

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "services/replication/group/pipeline/applied_state.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/mvcc/damage.h"
#include "tests/sim/world/disk.h"
#include "tests/sim/world/world.h"
#include "tests/support/memory_disk.h"

namespace synod::sim {

class FaultyEngine final : public storage::Engine {
 public:
  using Column = storage::Column;
  using ValueExtent = storage::ValueExtent;
  enum class RewriteMode { kSucceed, kFail, kIgnore };

  // Returns DataLoss if the files in `dir` are corrupt or have been marked as corrupt.
  static absl::StatusOr<std::unique_ptr<FaultyEngine>> Open(
      World& world, std::shared_ptr<storage::MemoryDisk> disk, const std::string& dir);
  static void MarkCorrupt(storage::MemoryDisk& disk, const std::string& dir);
  // Copies the state in `from`, with its damage but without the mark.
  static void CopyUnmarked(storage::MemoryDisk& disk, const std::string& from,
                           const std::string& to);
  // `state` must belong to a simulated node.
  static FaultyEngine& Of(const group::State& state) {
    return static_cast<FaultyEngine&>(*state.engine);
  }

  // Returns the versions that are in the value log, including some that have been compacted.
  std::map<kv::VersionId, ValueExtent> ListValues(bool include_history) const;

  // Flips a bit of the record at `address`.
  void DamageValue(ValueExtent address, Random& random);
  // Makes the verification of the table fail, as well as reads of `key` unless it is empty.
  void DamageTable(Column column, std::string key);
  // Reverts DamageValue().
  void RestoreValue(ValueExtent address) const;
  void set_rewrite_mode(RewriteMode mode) { rewrite_mode_ = mode; }  // Lasts until a restart.
  // Subjects reads of values and the verification of the table to the read errors of `device`.
  void set_device(Disk* device) { device_ = device; }

  bool IsDamaged(ValueExtent address) const;
  bool has_damaged_table() const { return damaged_key_.has_value(); }
  bool has_damage() const { return has_damaged_table() || !flipped_bytes_.empty(); }

  // The methods of storage::Engine that damage affects.
  absl::StatusOr<bool> Get(Column column, absl::string_view key, std::string* value) const override;
  std::unique_ptr<storage::EngineIterator> NewIterator(Column column, absl::string_view lower,
                                                       absl::string_view upper) const override;
  absl::StatusOr<std::string> ReadValues(ValueExtent extent) const override;
  absl::Status RewriteValue(ValueExtent address, absl::string_view value) const override;
  std::shared_ptr<const EngineReader> Snapshot() override;
  absl::Status Flush() override;
  absl::Status Checkpoint(const std::string& dir) override;
  std::vector<std::string> ListTables() const override { return {"table"}; }
  absl::StatusOr<uint64_t> VerifyTable(const std::string& name) const override;

  // The other methods of storage::Engine.
  std::unique_ptr<storage::EngineBatch> NewBatch() override { return base_->NewBatch(); }
  absl::Status Write(storage::EngineBatch& batch) override { return base_->Write(batch); }
  ValueExtent value_log_tail() const override { return base_->value_log_tail(); }
  void SealValueLogTail() override { base_->SealValueLogTail(); }
  std::vector<ValueExtent> ListValueFiles() const override { return base_->ListValueFiles(); }
  absl::StatusOr<bool> GetDurableMeta(absl::string_view key, std::string* value) override {
    return base_->GetDurableMeta(key, value);
  }
  absl::Status DropRange(Column column, absl::string_view lower, absl::string_view upper) override {
    return base_->DropRange(column, lower, upper);
  }
  absl::Status Defragment(std::atomic<bool>* cancel) override { return base_->Defragment(cancel); }
  uint64_t SizeBytes() const override { return base_->SizeBytes(); }
  uint64_t SizeInUseBytes() const override { return base_->SizeInUseBytes(); }

 private:
  class Reader;

  FaultyEngine(World& world, std::shared_ptr<storage::MemoryDisk> disk, std::string dir,
               std::shared_ptr<Engine> base)
      : world_(world), disk_(std::move(disk)), dir_(std::move(dir)), base_(std::move(base)) {}

  bool HasDamageIn(Column column) const { return damaged_key_ && column == damaged_column_; }

  absl::Status DrawReadError() const;

  // The damage is recorded in the durable image, under keys that the state machine does not use.
  void LoadDamage();
  void SaveDamage() const;

  World& world_;
  const std::shared_ptr<storage::MemoryDisk> disk_;
  const std::string dir_;
  const std::shared_ptr<Engine> base_;
  mutable std::set<std::pair<uint64_t, uint64_t>> flipped_bytes_;  // File and offset.
  std::optional<std::string> damaged_key_;
  Column damaged_column_ = Column::kCurrent;
  RewriteMode rewrite_mode_ = RewriteMode::kSucceed;
  Disk* device_ = nullptr;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_FAULTY_ENGINE_H_
