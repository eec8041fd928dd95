#include "tests/e2e/support/read_load.h"

#include <numeric>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

constexpr absl::Duration kReadTimeout = absl::Seconds(5);
constexpr absl::Duration kSampleTimeout = absl::Seconds(20);

// Returns the number of successful Range calls in the /metrics output, or 0 if the series is
// absent.
int64_t CountSuccessfulRanges(const std::string& metrics) {
  for (const absl::string_view line : absl::StrSplit(metrics, '\n')) {
    double value = 0;
    if (absl::StartsWith(line, "grpc_server_handled_total{") &&
        absl::StrContains(line, "Range\"") && absl::StrContains(line, "code=\"OK\"") &&
        !absl::StrContains(line, "DeleteRange") &&
        absl::SimpleAtod(line.substr(line.rfind(' ') + 1), &value)) {
      return static_cast<int64_t>(value);
    }
  }
  return 0;
}

int64_t Sum(const std::vector<int64_t>& values) {
  return std::accumulate(values.begin(), values.end(), int64_t{0});
}

}  // namespace

ReadLoad::ReadLoad(std::string address, int reader_count, int64_t max_reads)
    : address_(std::move(address)), remaining_reads_(max_reads) {
  for (int reader = 0; reader < reader_count; ++reader) {
    threads_.emplace_back([this] { Read(); });
  }
}

ReadLoad::~ReadLoad() {
  Stop();
}

void ReadLoad::Read() {
  Client client(address_);
  while (remaining_reads_.fetch_sub(1) > 0) {
    etcdserverpb::RangeResponse response;
    if (!client.Get("a key", e2e::Read::kSerializable, kReadTimeout, &response).ok())
      ++failure_count_;
  }
}

void ReadLoad::Join() {
  for (std::thread& thread : threads_) thread.join();
  threads_.clear();
}

void ReadLoad::Stop() {
  remaining_reads_ = 0;
  Join();
}

std::vector<int64_t> ReadCountsByNode(const Cluster& cluster) {
  std::vector<int64_t> read_counts;
  for (int node = 1; node <= cluster.size(); ++node) {
    const testing::HttpGetResult metrics =
        testing::HttpGet(cluster.metrics_address(node), "/metrics");
    SYNOD_CHECK(metrics.status == 200)
        << "node " << node << " failed to serve /metrics: HTTP " << metrics.status;
    read_counts.push_back(CountSuccessfulRanges(metrics.body));
  }
  return read_counts;
}

std::vector<double> ReadFractions(const std::vector<int64_t>& before,
                                  const std::vector<int64_t>& after) {
  std::vector<double> fractions;
  const double total = static_cast<double>(Sum(after) - Sum(before));
  for (size_t i = 0; i < after.size(); ++i) {
    fractions.push_back(static_cast<double>(after[i] - before[i]) / total);
  }
  return fractions;
}

std::vector<double> MeasureReadFractions(const Cluster& cluster, int64_t count) {
  const std::vector<int64_t> before = ReadCountsByNode(cluster);
  std::vector<int64_t> after = before;
  EXPECT_TRUE(testing::Await(kSampleTimeout,
                             [&] {
                               after = ReadCountsByNode(cluster);
                               return Sum(after) - Sum(before) >= count;
                             }))
      << "only " << Sum(after) - Sum(before) << " reads were served in " << kSampleTimeout;
  return ReadFractions(before, after);
}

}  // namespace synod::e2e
