#include "tests/e2e/support/random_damage.h"

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iostream>
#include <optional>
#include <set>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "gtest/gtest.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

// The scrubber's pauses grow with the load on the machine.
constexpr absl::Duration kRepairTimeout = absl::Minutes(10);
constexpr int kMaxRestartsPerRepair = 3;

struct DataFile {
  std::string path;
  std::string kind;
  size_t used_bytes = 0;
};

// Returns the file name with each number replaced by an asterisk.
std::string KindOfFile(const std::string& name) {
  std::string kind;
  for (const char c : name) {
    if (kind.ends_with('*') && absl::ascii_isxdigit(c)) continue;
    kind += absl::ascii_isdigit(c) ? '*' : c;
  }
  return kind;
}

bool HoldsValues(const DataFile& file) {
  return file.kind == "values-*" || file.kind == "*.sst" || file.kind == "segment-*.log";
}

// Returns the size of a file without its preallocated zeros.
size_t UsedBytes(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  std::string chunk(64 << 10, '\0');
  for (size_t offset = 0, used_bytes = 0;; offset += chunk.size()) {
    chunk.resize(static_cast<size_t>(file.read(chunk.data(), std::ssize(chunk)).gcount()));
    const size_t last = chunk.find_last_not_of('\0');
    if (last == std::string::npos) return used_bytes;
    used_bytes = offset + last + 1;
  }
}

// Among the files of one kind, every used byte is equally likely.
DataFile PickFile(const std::string& data_dir, Random& random, ActionCounts& counts) {
  std::map<std::string, DataFile> candidates;
  std::map<std::string, size_t> total_bytes;
  std::error_code error;  // The node may be deleting files.
  for (std::filesystem::recursive_directory_iterator it(data_dir, error), end; it != end;
       it.increment(error)) {
    const std::string path = it->path();
    if (!it->is_regular_file(error) || absl::StrContains(path, "/state.damaged-")) continue;
    const DataFile file = {
        path,
        absl::StrContains(path, "/snapshots/") ? "snapshots/*" : KindOfFile(it->path().filename()),
        UsedBytes(path)};
    if (file.used_bytes == 0) continue;
    total_bytes[file.kind] += file.used_bytes;
    if (random.Below(total_bytes[file.kind]) < file.used_bytes) candidates[file.kind] = file;
  }
  std::map<double, DataFile> by_frequency;
  for (const auto& [kind, file] : candidates) {
    const int weight = HoldsValues(file) ? 4 : 1;
    by_frequency[(counts["damaged file: " + kind] + random.NextDouble()) / weight] = file;
  }
  return by_frequency.empty() ? DataFile() : by_frequency.begin()->second;
}

// Returns the type of the damage, or nullopt if the file no longer exists.
std::optional<std::string> DamageAt(const DataFile& file, size_t offset, Random& random) {
  std::fstream stream(file.path, std::ios::in | std::ios::out | std::ios::binary);
  const int original = stream.seekg(static_cast<std::streamoff>(offset)).get();
  std::string bytes(1, static_cast<char>(original ^ (1 << random.Below(8))));
  std::string type = "flipped bit";
  if (random.Chance(0.1)) {
    std::error_code error;
    std::filesystem::resize_file(file.path, offset, error);
    if (error) return std::nullopt;
    return "truncated file";
  }
  if (random.Chance(0.3)) {
    const bool is_sector = random.Chance(0.6);
    type = is_sector ? "overwritten sector" : "overwritten file";
    const size_t size = is_sector ? 4096 : file.used_bytes;
    offset -= offset % size;
    bytes.resize(std::min(size, file.used_bytes - offset));
    const bool use_zeros = random.Chance(0.5);
    for (char& byte : bytes) byte = static_cast<char>(use_zeros ? 0 : random.Next());
  }
  if (!(stream.seekp(static_cast<std::streamoff>(offset)) << bytes << std::flush))
    return std::nullopt;
  return type;
}

std::optional<int64_t> ScrubPasses(const Cluster& cluster, int node) {
  const std::string prefix = "\nsynod_scrub_passes_total ";
  const std::string page = testing::HttpGet(cluster.metrics_address(node), "/metrics").body;
  const size_t offset = page.find(prefix);
  if (offset == std::string::npos) return std::nullopt;
  return std::strtoll(page.c_str() + offset + prefix.size(), nullptr, 10);
}

// A node with many damaged values can pass a scrub, which repairs them, and still exit afterward.
// The log shows this at once, whereas the metrics are sampled.
bool IsRebuildPending(const std::string& log) {
  const size_t offset = log.rfind("the state is damaged");
  if (offset == std::string::npos) return false;
  for (const char* resolution : {"starting name=", "no longer damaged", "snapshot installed"}) {
    if (log.find(resolution, offset) != std::string::npos) return false;
  }
  return true;
}

}  // namespace

void PrintCounts(const ActionCounts& counts) {
  for (const auto& [name, count] : counts) {
    std::cout << absl::StrCat(absl::Dec(count, absl::kSpacePad6), " ", name) << std::endl;
  }
}

void DamageRandomFile(Cluster& cluster, int node, std::optional<int> stop_signal, Random& random,
                      ActionCounts& counts) {
  const size_t log_offset = cluster.LogOf(node).size();
  testing::Process& process = cluster.process(node);
  const auto stop = [&] {
    if (process.IsRunning()) process.Signal(*stop_signal);
    EXPECT_TRUE(process.WaitForExit(kTimeout).has_value());
  };
  const bool is_offline = stop_signal && random.Chance(0.25);
  if (is_offline) stop();
  DataFile file;
  size_t offset = 0;
  std::optional<std::string> type;
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    file = PickFile(cluster.data_dir(node), random, counts);
    if (file.used_bytes == 0) return false;
    offset = random.Below(file.used_bytes);
    type = DamageAt(file, offset, random);
    return type.has_value();
  }));
  ++counts["damaged file: " + file.kind];
  ++counts["damage type: " + *type];
  std::cout << "    " << absl::FormatTime("%T ", absl::Now(), absl::UTCTimeZone()) << *type << ": "
            << file.path << " at " << offset << " of " << file.used_bytes
            << (is_offline ? " (stopped)" : "") << std::endl;
  if (is_offline || (stop_signal && random.Chance(0.25))) {
    stop();
    cluster.StartNode(node);
  }
  AwaitRepair(cluster, node, /*await_scrub=*/true, counts);
  counts["reaction: state rebuilt after damage"] +=
      absl::StrContains(cluster.LogOf(node).substr(log_offset), "and will be rebuilt");
}

void AwaitRepair(Cluster& cluster, int node, bool await_scrub, ActionCounts& counts) {
  Client client(cluster.endpoint(node));
  // The pass in progress may already be past the damage.
  int64_t required_passes = ScrubPasses(cluster, node).value_or(-1) + 2;
  int restarts = 0;
  grpc::Status status;
  for (const absl::Time deadline = absl::Now() + kRepairTimeout; absl::Now() < deadline;) {
    if (const auto exit_code = cluster.process(node).WaitForExit(absl::Milliseconds(300))) {
      ASSERT_EQ(*exit_code, 1) << "n" << node;
      ASSERT_LE(++restarts, kMaxRestartsPerRepair) << "n" << node << " keeps exiting";
      ++counts["reaction: restart by the supervisor"];
      cluster.StartNode(node);
      required_passes = 1;
    }
    if (await_scrub && ScrubPasses(cluster, node) < required_passes) continue;
    if (IsRebuildPending(cluster.LogOf(node))) continue;
    status = client.Get("a key", Read::kLinearizable, absl::Seconds(2), nullptr);
    if (status.ok() && testing::HttpGet(cluster.metrics_address(node), "/readyz").status == 200)
      return;
  }
  FAIL() << "n" << node << " was not repaired; last read: " << CodeAndMessage(status);
}

void ExpectMembersAgree(const Cluster& cluster) {
  etcdserverpb::HashKVRequest request;
  std::set<uint32_t> hashes;
  for (const int node : cluster.members()) {
    Client client(cluster.endpoint(node));
    etcdserverpb::RangeResponse current;
    ASSERT_TRUE(testing::Await(
        kTimeout,
        [&] { return client.Get("a key", Read::kLinearizable, kTimeout, &current).ok(); }))
        << "n" << node;
    if (request.revision() == 0) request.set_revision(current.header().revision());
    etcdserverpb::HashKVResponse response;
    grpc::Status status;
    ASSERT_TRUE(testing::Await(kTimeout,
                               [&] {
                                 status = client.Call(&etcdserverpb::Maintenance::Stub::HashKV,
                                                      request, {kTimeout}, &response);
                                 return status.ok();
                               }))
        << "n" << node << ": " << CodeAndMessage(status);
    hashes.insert(response.hash());
  }
  EXPECT_EQ(hashes.size(), 1u) << "the members differ at revision " << request.revision();
}

}  // namespace synod::e2e
