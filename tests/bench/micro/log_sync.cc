// Compares the latency of a durable 4 KiB write to the acceptor log with that of a durable append
// to an ordinary file.
//
//   log-sync-bench [DIRECTORY] [WRITES] [ROUNDS]     default: . 2000 5
//
// Each round measures both kinds of writes, so that background load affects them equally. For each
// kind, the program sorts the rounds by p50 latency and reports the middle one. All temporary files
// are removed.
#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <functional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::storage {
namespace {

constexpr size_t kWriteBytes = 4096;
constexpr size_t kRecordOverheadBytes =
    32 + 64 + 1 + 20;  // Batch header, record descriptor, value framing.

struct Latencies {
  double p50_us = 0;
  double p99_us = 0;
};

Latencies Measure(int write_count, const std::function<absl::Status(uint64_t)>& write) {
  std::vector<double> latencies_us;
  for (int i = 0; i < write_count; ++i) {
    const auto start = std::chrono::steady_clock::now();
    const absl::Status status = write(static_cast<uint64_t>(i));
    SYNOD_CHECK(status.ok()) << status;
    latencies_us.push_back(
        std::chrono::duration<double, std::micro>(std::chrono::steady_clock::now() - start)
            .count());
  }
  std::sort(latencies_us.begin(), latencies_us.end());
  return {latencies_us[latencies_us.size() / 2], latencies_us[latencies_us.size() * 99 / 100]};
}

Latencies MeasureGrowingFile(const std::string& dir, int write_count) {
  const auto file = Env::Posix()->CreateZeroed(absl::StrCat(dir, "/growing"), 0).value();
  const std::string block(kWriteBytes, 'x');
  return Measure(write_count, [&](uint64_t i) {
    const absl::Status status = file->WriteAt(i * kWriteBytes, block);
    return status.ok() ? file->Sync() : status;
  });
}

Latencies MeasureAcceptorLog(const std::string& dir, int write_count) {
  AcceptorLogOptions options;
  options.dir = absl::StrCat(dir, "/log");
  options.cluster = ClusterId(1);
  options.node = NodeId(1);
  const auto log = AcceptorLog::Open(Env::Posix(), options).value();
  const paxos::Value value =
      paxos::Value::FromCommands({{{}, std::string(kWriteBytes - kRecordOverheadBytes, 'x')}});
  return Measure(write_count, [&](uint64_t i) {
    const paxos::Record record = paxos::AcceptedRecord{Slot(i + 1), {1, NodeId(1)}, value, Slot(i)};
    const absl::Status status = log->Append({record});
    return status.ok() ? log->Sync() : status;
  });
}

Latencies MedianRound(std::vector<Latencies> rounds) {
  std::sort(rounds.begin(), rounds.end(),
            [](const Latencies& a, const Latencies& b) { return a.p50_us < b.p50_us; });
  return rounds[rounds.size() / 2];
}

void Run(const std::string& parent, int write_count, int rounds) {
  const std::string dir = absl::StrCat(parent, "/log-sync-bench.tmp");
  std::vector<Latencies> growing_file_rounds;
  std::vector<Latencies> acceptor_log_rounds;
  for (int i = 0; i < rounds; ++i) {
    std::filesystem::create_directories(dir);
    growing_file_rounds.push_back(MeasureGrowingFile(dir, write_count));
    acceptor_log_rounds.push_back(MeasureAcceptorLog(dir, write_count));
    std::filesystem::remove_all(dir);
  }
  std::printf("%-16s %8s %8s\n", "4 KiB, durable", "p50 us", "p99 us");
  for (const auto& [name, latencies] :
       {std::pair("growing file", MedianRound(growing_file_rounds)),
        std::pair("acceptor log", MedianRound(acceptor_log_rounds))}) {
    std::printf("%-16s %8.0f %8.0f\n", name, latencies.p50_us, latencies.p99_us);
  }
}

}  // namespace
}  // namespace synod::storage

int main(int argc, char** argv) {
  const std::string dir = argc > 1 ? argv[1] : ".";
  const int write_count = argc > 2 ? std::atoi(argv[2]) : 2000;
  const int rounds = argc > 3 ? std::atoi(argv[3]) : 5;
  if (argc > 4 || write_count < 1 || rounds < 1) {
    std::fprintf(stderr, "usage: log-sync-bench [DIRECTORY] [WRITES] [ROUNDS]\n");
    return 2;
  }
  synod::storage::Run(dir, write_count, rounds);
  return 0;
}
