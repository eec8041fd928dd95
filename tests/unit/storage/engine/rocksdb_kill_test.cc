// Kills a process while its RocksDB engine is writing and flushing in the background.
//
// This test has its own binary because RocksDB's threads do not survive a fork. The parent never
// opens the engine. Both the writes and the verification run in child processes.
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdint>
#include <cstdlib>
#include <functional>
#include <iostream>
#include <memory>
#include <string>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "common/base/bytes.h"
#include "common/base/random.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

constexpr uint64_t kNumKeys = 50;

std::string HistoryKeyOf(uint64_t applied_index) {
  return absl::StrFormat("%016x", applied_index);
}
std::string CurrentKeyOf(uint64_t applied_index) {
  return absl::StrCat("key", applied_index % kNumKeys);
}
std::string ValueAt(uint64_t applied_index) {
  return absl::StrCat(applied_index, std::string(3000, 'v'));
}

// An assertion for use in child processes. On failure, prints `message` to stderr and exits with
// status 1.
void Require(bool condition, absl::string_view message) {
  if (condition) return;
  std::cerr << message << std::endl;
  ::_exit(1);
}

std::unique_ptr<Engine> OpenOrDie(const std::string& dir) {
  auto engine = OpenRocksdbEngine({dir, 1 << 20, 64 << 10});
  Require(engine.ok(), engine.status().message());
  return *std::move(engine);
}

uint64_t ParseAppliedIndexOrZero(const absl::StatusOr<bool>& found, const std::string& value) {
  Require(found.ok(), found.status().message());
  uint64_t applied_index = 0;
  Require(!*found || absl::SimpleAtoi(value, &applied_index), value);
  return applied_index;
}

uint64_t AppliedIndex(const Engine& engine) {
  std::string value;
  return ParseAppliedIndexOrZero(engine.Get(Column::kMeta, "applied", &value), value);
}

uint64_t DurableAppliedIndex(Engine& engine) {
  std::string value;
  return ParseAppliedIndexOrZero(engine.GetDurableMeta("applied", &value), value);
}

// Checks that the columns and the value log reflect exactly the state after the last applied batch.
void RequireConsistent(const Engine& engine) {
  const uint64_t applied_index = AppliedIndex(engine);
  uint64_t history_length = 0;
  const auto history = engine.NewIterator(Column::kHistory, "", "");
  for (history->SeekToFirst(); history->Valid(); history->Next()) {
    Require(history->key() == HistoryKeyOf(++history_length), "history has a gap");
  }
  Require(history_length == applied_index,
          absl::StrCat("history ends at ", history_length, ", meta at ", applied_index));
  for (uint64_t i = applied_index; i + kNumKeys > applied_index && i > 0; --i) {
    std::string value;
    const auto found = engine.Get(Column::kCurrent, CurrentKeyOf(i), &value);
    Require(
        found.ok() && *found && value.substr(0, value.find(' ')) == absl::StrCat(i),
        absl::StrCat("current column does not match applied index ", applied_index, ": ", value));
    ByteReader reader(absl::string_view(value).substr(value.find(' ') + 1));
    const ValueExtent address{reader.ReadFixed<uint64_t>(), reader.ReadFixed<uint32_t>(),
                              reader.ReadFixed<uint32_t>()};
    const auto record = engine.ReadValues(address);
    Require(record.ok(), record.status().message());
    Require(ParseValueRecord(address, *record).value_or("") == ValueAt(i), "value is corrupt");
  }
}

// Writes batches until the process is killed. Never calls Flush(), so the writes become durable
// only through background flushes. Periodically writes the durable applied index to `report_fd`.
void WriteForever(const std::string& dir, int report_fd) {
  const auto engine = OpenOrDie(dir);
  for (uint64_t applied_index = AppliedIndex(*engine) + 1;; ++applied_index) {
    const auto batch = engine->NewBatch();
    batch->Put(Column::kMeta, "applied", absl::StrCat(applied_index));
    std::string record;
    const ValueExtent address =
        AppendValueRecord(engine->value_log_tail(), ValueAt(applied_index), record);
    batch->AppendValues(record);
    std::string reference = absl::StrCat(applied_index, " ");
    AppendFixed(reference, address.file);
    AppendFixed(reference, address.offset);
    AppendFixed(reference, address.size);
    batch->Put(Column::kCurrent, CurrentKeyOf(applied_index), reference + std::string(400, ' '));
    // Once the tail holds the values of all keys, the older files are garbage.
    const bool is_tail_full = address.offset > 4 * kNumKeys * address.size;
    for (const ValueExtent& file : engine->ListValueFiles()) {
      if (is_tail_full && file.file != address.file) batch->DeleteValueFile(file.file);
    }
    batch->Put(Column::kHistory, HistoryKeyOf(applied_index), std::string(100, 'h'));
    Require(engine->Write(*batch).ok(), "engine write failed");
    if (is_tail_full) engine->SealValueLogTail();
    if (applied_index % 16 != 0) continue;
    const uint64_t durable_index = DurableAppliedIndex(*engine);
    Require(durable_index <= applied_index, "durable index exceeds applied index");
    Require(::write(report_fd, &durable_index, sizeof durable_index) == sizeof durable_index,
            "pipe write failed");
  }
}

// Runs `work` in a child process and returns the child's PID. The child terminates with _exit().
pid_t Fork(const std::function<void()>& work) {
  const pid_t child = ::fork();
  if (child == 0) {
    work();
    ::_exit(0);
  }
  return child;
}

TEST(RocksdbKillTest, RecoversConsistentDurableStateAfterKill) {
  testing::TempDir temp_dir;
  const std::string dir = temp_dir / "engine";
  Random random(3);
  uint64_t num_durable_advances = 0;
  for (int boot = 0; boot < 8; ++boot) {
    int pipe[2];
    ASSERT_EQ(::pipe(pipe), 0);
    const pid_t writer = Fork([&] { WriteForever(dir, pipe[1]); });
    ::close(pipe[1]);
    uint64_t durable_index = 0;
    for (uint64_t reports_left = random.Between(10, 150); reports_left > 0; --reports_left) {
      uint64_t reported_index = 0;
      ASSERT_EQ(::read(pipe[0], &reported_index, sizeof reported_index), sizeof reported_index);
      ASSERT_GE(reported_index, durable_index) << "durable state regressed";
      num_durable_advances += reported_index > durable_index;
      durable_index = reported_index;
    }
    ::kill(writer, SIGKILL);
    int status = 0;
    ASSERT_EQ(::waitpid(writer, &status, 0), writer);
    ::close(pipe[0]);

    const pid_t reader = Fork([&] {
      const auto engine = OpenOrDie(dir);
      RequireConsistent(*engine);
      Require(AppliedIndex(*engine) >= durable_index, "lost writes that were reported as durable");
      Require(DurableAppliedIndex(*engine) == AppliedIndex(*engine),
              "recovered state is not durable");
    });
    ASSERT_EQ(::waitpid(reader, &status, 0), reader);
    ASSERT_TRUE(WIFEXITED(status) && WEXITSTATUS(status) == 0) << "boot " << boot;
  }
  EXPECT_GT(num_durable_advances, 8) << "too few background flushes occurred";
}

}  // namespace
}  // namespace synod::storage
