#include "tests/e2e/limits/bounded_work.h"

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <iostream>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "absl/time/clock.h"
#include "gtest/gtest.h"

namespace synod::e2e {
namespace {

// SYNOD_E2E_KEYS sets the number of keys for large-scale runs. Such runs are assumed to have an
// idle machine, so the test enforces the documented latency limit. By default, the test uses a
// longer timeout in case the machine is slow or busy.
absl::Duration PutTimeout() {
  return absl::Seconds(getenv("SYNOD_E2E_KEYS") != nullptr ? 1 : 4);
}

}  // namespace

uint64_t ProcessMemoryBytes(pid_t pid, absl::string_view name) {
  std::ifstream status(absl::StrCat("/proc/", pid, "/status"));
  std::string line;
  while (std::getline(status, line)) {
    absl::string_view rest = line;
    uint64_t kib = 0;
    if (absl::ConsumePrefix(&rest, absl::StrCat(name, ":")) && absl::ConsumeSuffix(&rest, " kB") &&
        absl::SimpleAtoi(rest, &kib)) {
      return kib << 10;
    }
  }
  return 0;
}

void ExpectNodesRunningWithPeakRssBelow(Cluster& cluster, uint64_t max_rss_bytes) {
  for (int node = 1; node <= cluster.size(); ++node) {
    ASSERT_TRUE(cluster.process(node).IsRunning()) << "node " << node;
    const pid_t pid = cluster.process(node).pid();
    const uint64_t peak_rss_bytes = ProcessMemoryBytes(pid, "VmHWM");
    std::cout << "node " << node << ": " << peak_rss_bytes / kMiB << " MiB peak RSS, currently "
              << ProcessMemoryBytes(pid, "VmRSS") / kMiB << std::endl;
    EXPECT_GT(peak_rss_bytes, 0u);
    EXPECT_LE(peak_rss_bytes, max_rss_bytes);
  }
}

BackgroundPutLoad::BackgroundPutLoad(const std::string& address) {
  for (int i = 0; i < kClients; ++i) {
    threads_.emplace_back([this, address, i] { Run(address, i); });
  }
}

std::string BackgroundPutLoad::Stop() {
  if (stop_.exchange(true)) return first_error_;
  for (std::thread& thread : threads_) thread.join();
  std::cout << put_count_ << " concurrent puts, max latency " << max_latency_ << std::endl;
  return first_error_;
}

void BackgroundPutLoad::Run(const std::string& address, int client_index) {
  Client client(address);
  absl::Time next_send_time = absl::Now();
  for (int i = 0; !stop_; ++i) {
    absl::SleepFor(next_send_time - absl::Now());
    next_send_time = std::max(next_send_time + kPutInterval, absl::Now() - kPutInterval);
    const absl::Time begin = absl::Now();
    const grpc::Status status =
        client.Put(absl::StrCat("steady/", client_index, "/", i % 100), "v", PutTimeout());
    const absl::Duration latency = absl::Now() - begin;
    absl::MutexLock lock(&mutex_);
    ++put_count_;
    max_latency_ = std::max(max_latency_, latency);
    if (!status.ok() && first_error_.empty()) {
      first_error_ = absl::StrCat(CodeAndMessage(status), " after ", absl::FormatDuration(latency));
    }
  }
}

etcdserverpb::RequestOp RangeOp(const std::string& key, const std::string& range_end) {
  etcdserverpb::RequestOp op;
  op.mutable_request_range()->set_key(key);
  op.mutable_request_range()->set_range_end(range_end);
  return op;
}

void PutBigValues(Client& client) {
  for (int i = 0; i < 13; ++i) {
    ASSERT_EQ(
        CodeAndMessage(client.Put(absl::StrCat("big/", i), std::string(1'400'000, 'x'), kTimeout)),
        "0 ");
  }
}

void RunConcurrently(int thread_count, const std::function<void(int)>& body) {
  std::vector<std::thread> threads;
  for (int i = 0; i < thread_count; ++i) threads.emplace_back(body, i);
  for (std::thread& thread : threads) thread.join();
}

}  // namespace synod::e2e
