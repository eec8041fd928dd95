// A state machine backed by an in-memory storage engine. By default, each command is applied in its
// own slot.
#ifndef SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_STORE_H_
#define SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_STORE_H_

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/string_view.h"
#include "common/base/check.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/state_machine.h"
#include "tests/support/memory_engine.h"

namespace synod::kv {

class Store {
 public:
  explicit Store(const StateMachine::Options& options = {}) : options_(options) {
    Reopen();
    SYNOD_CHECK(engine_->Flush().ok());
  }

  // Simulates a restart, which loses all unflushed writes.
  void Reopen() {
    machine_.reset();
    engine_ = storage::OpenMemoryEngine(disk_).value();
    auto machine = StateMachine::Open(engine_.get(), options_);
    SYNOD_CHECK(machine.ok()) << machine.status();
    machine_ = *std::move(machine);
  }

  Result Apply(const Request& request, const CommandHeader& header = {}) {
    const std::string command = EncodeCommand(request, header);
    return ApplyEncoded({absl::string_view(command)})[0];
  }

  // Applies all `commands` in a single slot.
  std::vector<Result> ApplyEncoded(std::vector<absl::string_view> commands) {
    const SlotCommands slot{machine_->applied().next(), std::move(commands)};
    auto results = machine_->Apply({&slot, 1});
    SYNOD_CHECK(results.ok()) << results.status();
    return *std::move(results);
  }

  Result Put(const std::string& key, const std::string& value) {
    return Apply(PutRequest{.key = key, .value = value});
  }
  DeleteRangeResponse Delete(const std::string& key, const std::string& range_end = "") {
    const Result result = Apply(DeleteRangeRequest{.key = key, .range_end = range_end});
    SYNOD_CHECK(result.error == Error::kNone);
    return std::get<DeleteRangeResponse>(result.response);
  }
  // Runs garbage collection until no compacted data remains. Returns the number of batches.
  int SweepAll() {
    int batches = 0;
    for (absl::StatusOr<bool> has_more = true; *has_more; ++batches) {
      has_more = machine_->Sweep();
      SYNOD_CHECK(has_more.ok()) << has_more.status();
    }
    return batches;
  }
  Error Compact(Revision revision) { return Apply(CompactRequest{.revision = revision}).error; }

  ReadResult<RangeResponse> TryRange(const RangeRequest& request) {
    return machine_->View()->Range(request);
  }
  RangeResponse Range(const RangeRequest& request) {
    auto result = TryRange(request);
    SYNOD_CHECK(result.has_value()) << static_cast<int>(result.error());
    return *std::move(result);
  }
  std::vector<KeyValue> Get(const std::string& key, Revision revision = 0) {
    return Range({.key = key, .revision = revision}).kvs;
  }
  Revision revision() { return machine_->View()->revision(); }

  size_t CountRecords(storage::Column column, absl::string_view prefix = "") {
    size_t records = 0;
    const auto it = engine_->NewIterator(column, prefix, "");
    for (it->SeekToFirst(); it->Valid() && absl::StartsWith(it->key(), prefix); it->Next()) {
      ++records;
    }
    return records;
  }

  StateMachine::Options& options() { return options_; }  // Changes take effect in Reopen().
  StateMachine& machine() { return *machine_; }
  storage::Engine& engine() { return *engine_; }

 private:
  StateMachine::Options options_;
  const std::shared_ptr<storage::MemoryDisk> disk_ = std::make_shared<storage::MemoryDisk>();
  std::unique_ptr<storage::Engine> engine_;
  std::unique_ptr<StateMachine> machine_;
};

// Returns a single NUL byte. As a key, it is the smallest key. As a range end, it makes the range
// open-ended.
inline std::string NulKey() {
  return std::string(1, '\0');
}

}  // namespace synod::kv

#endif  // SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_STORE_H_
