// Measures the cost of a put in the state machine on RocksDB, with 128-byte values and 100 commands
// per Apply() call.
//
//   kv-apply-bench DIR [KEYS]
//
// DIR must not exist yet. The program creates it and removes it on exit. KEYS defaults to 200000.
//
// For each workload, the program prints the mean CPU time per put in microseconds. The time spent
// encoding commands is not counted. The program then measures reads and the deletion of all keys.
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_format.h"
#include "common/base/check.h"
#include "common/base/clock.h"
#include "common/base/random.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/state_machine.h"

namespace synod::kv {
namespace {

constexpr size_t kCommandsPerBatch = 100;
constexpr size_t kValueBytes = 128;

// Returns the CPU time that the calling thread spends in `work`, in microseconds. Other processes
// and RocksDB's background threads are not counted.
double MeasureCpuMicros(const std::function<void()>& work) {
  const auto now = [] {
    timespec time{};
    SYNOD_CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time) == 0);
    return static_cast<double>(time.tv_sec) * 1e6 + static_cast<double>(time.tv_nsec) / 1e3;
  };
  const double start = now();
  work();
  return now() - start;
}

std::string KeyOf(uint64_t number) {
  return absl::StrFormat("/registry/pods/%010d", number);
}

class Bench {
 public:
  explicit Bench(const std::string& dir) {
    auto engine = storage::OpenRocksdbEngine({.dir = dir});
    SYNOD_CHECK(engine.ok()) << engine.status();
    engine_ = *std::move(engine);
    Reopen(StateMachine::Options().cache_bytes);
  }

  void Reopen(size_t cache_bytes) {
    machine_.reset();
    machine_ = kv::StateMachine::Open(engine_.get(), {.cache_bytes = cache_bytes, .clock = &clock_})
                   .value();
  }

  // Applies `count` puts to the keys chosen by `next_key` and prints the mean cost.
  void MeasurePuts(const char* name, uint64_t count, const std::function<uint64_t()>& next_key) {
    double total_us = 0;
    for (uint64_t applied_count = 0; applied_count < count; applied_count += kCommandsPerBatch) {
      std::vector<std::string> commands;
      for (size_t i = 0; i < kCommandsPerBatch; ++i) {
        const std::string value(kValueBytes, static_cast<char>('a' + random_.Below(26)));
        commands.push_back(EncodeCommand(PutRequest{.key = KeyOf(next_key()), .value = value}));
      }
      const SlotCommands slot{machine_->applied().next(), {commands.begin(), commands.end()}};
      total_us += MeasureCpuMicros([&] { SYNOD_CHECK(machine_->Apply({&slot, 1}).ok()); });
    }
    std::printf("%-44s %7.2f us/put\n", name, total_us / static_cast<double>(count));
  }

  void MeasureReads(const char* name, int count,
                    const std::function<RangeRequest()>& next_request) {
    const double total_us = MeasureCpuMicros([&] {
      for (int i = 0; i < count; ++i) {
        SYNOD_CHECK(machine_->View()->Range(next_request()).has_value());
      }
    });
    std::printf("%-44s %7.2f us/read\n", name, total_us / count);
  }

  void MeasureDeleteAll() {
    const std::string command = EncodeCommand(DeleteRangeRequest{.key = "/", .range_end = "0"});
    const SlotCommands slot{machine_->applied().next(), {command}};
    const double total_us =
        MeasureCpuMicros([&] { SYNOD_CHECK(machine_->Apply({&slot, 1}).ok()); });
    std::printf("%-44s %7.2f us\n", "deletion of all keys", total_us);
  }

  Random& random() { return random_; }
  Revision revision() const { return machine_->View()->revision(); }

 private:
  const SystemClock clock_;
  std::unique_ptr<storage::Engine> engine_;
  std::unique_ptr<StateMachine> machine_;
  Random random_{1};
};

void Run(const std::string& dir, uint64_t key_count) {
  Bench bench(dir);
  const auto random_key = [&] { return bench.random().Below(key_count); };
  uint64_t next_sequential_key = 0;
  bench.MeasurePuts("new keys, sequential", key_count, [&] { return next_sequential_key++; });
  bench.MeasurePuts("overwrites of 10000 keys, cached", key_count,
                    [&] { return bench.random().Below(10000); });
  bench.MeasurePuts("overwrites of all keys, cached", key_count, random_key);
  bench.MeasurePuts("overwrites of all keys, cached, second pass", key_count, random_key);
  bench.Reopen(0);
  bench.MeasurePuts("overwrites of all keys, no cache", key_count, random_key);
  bench.Reopen(StateMachine::Options().cache_bytes);

  const Revision revision_before_hot_key = bench.revision();
  bench.MeasurePuts("overwrites of one key", key_count, [] { return 7; });
  const Revision latest_revision = bench.revision();
  bench.MeasureReads("latest version of a random key", 20000,
                     [&] { return RangeRequest{.key = KeyOf(random_key())}; });
  bench.MeasureReads("latest version of the hot key", 20000,
                     [&] { return RangeRequest{.key = KeyOf(7)}; });
  bench.MeasureReads("random version of the hot key", 20000, [&] {
    const auto revisions_back =
        bench.random().Below(static_cast<uint64_t>(latest_revision - revision_before_hot_key));
    return RangeRequest{.key = KeyOf(7),
                        .revision = latest_revision - static_cast<Revision>(revisions_back)};
  });
  bench.MeasureReads("all keys, count only", 5, [&] {
    return RangeRequest{.key = "/", .range_end = "0", .count_only = true};
  });
  bench.MeasureReads("first 500 keys, with total count", 100,
                     [&] { return RangeRequest{.key = "/", .range_end = "0", .limit = 500}; });
  bench.MeasureDeleteAll();
}

}  // namespace
}  // namespace synod::kv

int main(int argc, char** argv) {
  if (argc < 2 || argc > 3 || std::filesystem::exists(argv[1])) {
    std::fprintf(stderr, "usage: kv-apply-bench DIR [KEYS], where DIR must not exist\n");
    return 1;
  }
  const uint64_t key_count = argc == 3 ? std::strtoull(argv[2], nullptr, 10) : 200000;
  if (key_count < 10000) {
    std::fprintf(stderr, "kv-apply-bench: KEYS must be at least 10000\n");
    return 1;
  }
  synod::kv::Run(argv[1], key_count);
  std::filesystem::remove_all(argv[1]);
  return 0;
}
