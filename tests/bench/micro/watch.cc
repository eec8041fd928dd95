// Benchmarks the watch API of an etcd-compatible server. Measures the resource cost of many
// watchers, the event delivery latency, and the speed of history replay.
//
//   watch-bench deliver ADDRESS PID
//   watch-bench replay ADDRESS EVENTS [REVISION]
//
// `deliver` creates 10,000 watchers, one per key, spread across 1,000 streams, and writes their
// keys. PID is the server's process ID. `replay` watches the keys of synod-bench from REVISION
// (default: 1) until it has received EVENTS events.
//
// Prints one line per metric, with the label and the value separated by a tab. For every metric,
// lower values are better.
#include <grpcpp/grpcpp.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/check.h"
#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/process/deadlock_detection.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"
#include "services/tools/bench/histogram.h"
#include "services/tools/bench/resource_usage.h"
#include "services/tools/bench/workload.h"

namespace synod::bench {
namespace {

namespace pb = etcdserverpb;

constexpr int kWatcherCount = 10'000;
constexpr int kStreamCount = 1'000;
constexpr int kKeysPerTxn = 100;
constexpr int kStreamsPerConnection = 500;

std::string KeyOf(uint64_t number) {
  return absl::StrCat("/watched/", absl::Dec(number, absl::kZeroPad8));
}

void PrintMetric(const std::string& label, double value) {
  std::printf("%s\t%f\n", label.c_str(), value);
}

// Counts the events received on all streams. A response without events counts as one event.
class EventCounter {
 public:
  void Add(int64_t count) {
    absl::MutexLock lock(&mutex_);
    count_ += count;
  }
  void AwaitMore(int64_t additional_count) {
    absl::MutexLock lock(&mutex_);
    target_count_ += additional_count;
    const auto has_reached_target = [this]() ABSL_NO_THREAD_SAFETY_ANALYSIS {
      return count_ >= target_count_;
    };
    SYNOD_CHECK(mutex_.AwaitWithTimeout(absl::Condition(&has_reached_target), absl::Minutes(4)))
        << "received " << count_ << " of " << target_count_;
  }

 private:
  absl::Mutex mutex_;
  int64_t count_ ABSL_GUARDED_BY(mutex_) = 0;
  int64_t target_count_ ABSL_GUARDED_BY(mutex_) = 0;
};

// A watch stream that creates its watchers sequentially and counts the events that it receives.
class Stream final : public grpc::ClientBidiReactor<pb::WatchRequest, pb::WatchResponse> {
 public:
  Stream(pb::Watch::Stub* stub, std::vector<pb::WatchRequest> requests, EventCounter* counter)
      : requests_(std::move(requests)), counter_(counter) {
    stub->async()->Watch(&context_, this);
    StartWrite(&requests_[0]);
    StartRead(&response_);
    StartCall();
  }
  ~Stream() override {
    context_.TryCancel();
    absl::MutexLock lock(&mutex_);
    mutex_.Await(absl::Condition(&done_));
  }

 private:
  void OnWriteDone(bool ok) override {
    if (ok && ++requests_written_ < requests_.size()) StartWrite(&requests_[requests_written_]);
  }
  void OnReadDone(bool ok) override {
    if (!ok) return;
    counter_->Add(std::max(1, response_.events_size()));
    StartRead(&response_);
  }
  void OnDone(const grpc::Status&) override {
    absl::MutexLock lock(&mutex_);
    done_ = true;
  }

  grpc::ClientContext context_;
  const std::vector<pb::WatchRequest> requests_;
  size_t requests_written_ = 0;
  pb::WatchResponse response_;
  EventCounter* const counter_;
  absl::Mutex mutex_;
  bool done_ ABSL_GUARDED_BY(mutex_) = false;
};

// Returns the resident set size of a process, in MiB.
double ResidentMib(int pid) {
  std::ifstream file(absl::StrCat("/proc/", pid, "/statm"));
  int64_t pages = 0;
  file >> pages >> pages;
  return static_cast<double>(pages) * getpagesize() / (1 << 20);
}

std::shared_ptr<grpc::Channel> Connect(const std::string& address) {
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  arguments.SetMaxReceiveMessageSize(-1);
  return grpc::CreateCustomChannel(address, grpc::InsecureChannelCredentials(), arguments);
}

void MeasureReplay(const std::string& address, int event_count, int64_t revision) {
  pb::WatchRequest request;
  pb::WatchCreateRequest& create_request = *request.mutable_create_request();
  create_request.set_key(Dataset().key_prefix);
  create_request.set_range_end(create_request.key());
  ++create_request.mutable_range_end()->back();
  create_request.set_start_revision(revision);
  const auto stub = pb::Watch::NewStub(Connect(address));
  EventCounter counter;
  const SystemClock clock;
  const MonotonicTime start = clock.Monotonic();
  const Stream stream(stub.get(), {request}, &counter);
  counter.AwaitMore(1 + event_count);
  PrintMetric("replay, s", absl::ToDoubleSeconds(clock.Monotonic() - start));
}

class Bench {
 public:
  Bench(const std::string& address, int pid) : pid_(pid), address_(address) {
    kv_ = pb::KV::NewStub(Connect(address_));
  }

  void CreateWatchers() {
    const double rss_before_mib = ResidentMib(pid_);
    for (int i = 0; i < kStreamCount; ++i) {
      if (i % kStreamsPerConnection == 0) stubs_.push_back(pb::Watch::NewStub(Connect(address_)));
      std::vector<pb::WatchRequest> requests;
      for (int key = i; key < kWatcherCount; key += kStreamCount) {
        requests.emplace_back().mutable_create_request()->set_key(KeyOf(key));
      }
      streams_.push_back(std::make_unique<Stream>(stubs_.back().get(), requests, &counter_));
    }
    counter_.AwaitMore(kWatcherCount);
    PrintMetric("memory for 10,000 watchers on 1,000 streams, MiB",
                ResidentMib(pid_) - rss_before_mib);
  }

  // In each iteration, writes `key_count` watched keys in one transaction and waits until all
  // events have been delivered.
  void MeasureDelivery(const std::string& label, int key_count, int iterations) {
    Histogram latencies;
    const absl::Duration cpu_time_before = *ProcessCpuTime(pid_);
    for (int i = 0; i < iterations; ++i) {
      const MonotonicTime start = clock_.Monotonic();
      Put(random_.Below(kWatcherCount - key_count), key_count);
      counter_.AwaitMore(key_count);
      latencies.Add(clock_.Monotonic() - start);
    }
    PrintMetric(label + ": delivery latency, p99 in ms",
                absl::ToDoubleMilliseconds(latencies.Percentile(0.99)));
    PrintMetric(label + ": CPU time in µs",
                absl::ToDoubleMicroseconds(*ProcessCpuTime(pid_) - cpu_time_before) / iterations);
  }

 private:
  // Puts `key_count` consecutive keys in one transaction.
  void Put(uint64_t first_key, int key_count) {
    pb::TxnRequest txn;
    for (int i = 0; i < key_count; ++i) {
      pb::PutRequest& put = *txn.add_success()->mutable_request_put();
      put.set_key(KeyOf(first_key + i));
      put.set_value(std::string(128, 'v'));
    }
    grpc::ClientContext context;
    pb::TxnResponse response;
    const grpc::Status status = kv_->Txn(&context, txn, &response);
    SYNOD_CHECK(status.ok()) << status.error_message();
  }

  const int pid_;
  const std::string address_;
  const SystemClock clock_;
  Random random_{1};
  EventCounter counter_;
  std::unique_ptr<pb::KV::Stub> kv_;
  std::vector<std::unique_ptr<pb::Watch::Stub>> stubs_;
  std::vector<std::unique_ptr<Stream>> streams_;
};

}  // namespace
}  // namespace synod::bench

int main(int argc, char** argv) {
  const std::string mode = argc == 4 || argc == 5 ? argv[1] : "";
  if (mode != "deliver" && mode != "replay") {
    std::fprintf(stderr,
                 "usage: watch-bench deliver ADDRESS PID | replay ADDRESS EVENTS [REVISION]\n");
    return 1;
  }
  synod::DisableDeadlockDetection();
  if (mode == "replay") {
    synod::bench::MeasureReplay(argv[2], std::atoi(argv[3]), argc == 5 ? std::atoll(argv[4]) : 1);
    return 0;
  }
  synod::bench::Bench bench(argv[2], std::atoi(argv[3]));
  bench.CreateWatchers();
  bench.MeasureDelivery("put matching 1 watcher", 1, 2000);
  bench.MeasureDelivery("transaction matching 100 watchers", synod::bench::kKeysPerTxn, 200);
  return 0;
}
