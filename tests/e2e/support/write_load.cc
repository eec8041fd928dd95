#include "tests/e2e/support/write_load.h"

#include <algorithm>
#include <map>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/time/clock.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

constexpr absl::Duration kReadBackTimeout = absl::Seconds(20);
constexpr size_t kMaxReportedViolations = 10;

std::string CounterKey(int writer) {
  return absl::StrCat("counter/", writer);
}

}  // namespace

WriteLoad::WriteLoad(Endpoint endpoint, int writers, absl::Duration write_timeout)
    : endpoint_(std::move(endpoint)), write_timeout_(write_timeout), counters_(writers) {
  for (int writer = 0; writer < writers; ++writer) {
    threads_.emplace_back([this, writer] { RunWriter(writer); });
  }
}

WriteLoad::~WriteLoad() {
  Stop();
}

void WriteLoad::Stop() {
  is_stopping_ = true;
  for (std::thread& thread : threads_) {
    if (thread.joinable()) thread.join();
  }
}

void WriteLoad::RunWriter(int writer) {
  Client client(endpoint_);
  for (int sequence = 0; !is_stopping_; ++sequence) {
    PutNewKey(client, writer, absl::StrFormat("written/%d/%08d", writer, sequence));
    if (sequence % 8 == 0) IncrementCounter(client, CounterKey(writer), counters_[writer]);
  }
}

void WriteLoad::PutNewKey(Client& client, int writer, const std::string& key) {
  // Verify() detects a duplicate.
  const grpc::Status status =
      RepeatIfUnsent([&] { return client.Put(key, "value of " + key, write_timeout_); });
  // Avoid spinning while the server is down.
  if (!status.ok()) absl::SleepFor(absl::Milliseconds(10));
  absl::MutexLock lock(&mutex_);
  if (status.ok()) {
    acknowledged_writes_.push_back({absl::Now(), writer, key});
  } else {
    errors_.insert(absl::StrCat(status.error_code(), " ", status.error_message()));
  }
}

std::set<std::string> WriteLoad::Errors() const {
  absl::MutexLock lock(&mutex_);
  return errors_;
}

// The transaction succeeds only if the key's version equals `counter.known_value`, so resending an
// increment that was already applied has no effect. An increment is counted twice only if the store
// has a bug and applies one transaction twice.
void WriteLoad::IncrementCounter(Client& client, const std::string& key, Counter& counter) {
  etcdserverpb::TxnRequest request;
  etcdserverpb::Compare* compare = request.add_compare();
  compare->set_key(key);
  compare->set_target(etcdserverpb::Compare::VERSION);
  compare->set_version(counter.known_value);
  etcdserverpb::PutRequest* put = request.add_success()->mutable_request_put();
  put->set_key(key);
  put->set_value(absl::StrCat(counter.known_value + 1));
  request.add_failure()->mutable_request_range()->set_key(key);
  etcdserverpb::TxnResponse response;
  if (!client.Txn(request, write_timeout_, &response).ok()) return;
  if (response.succeeded()) {
    counter.acknowledged_value = ++counter.known_value;
    return;
  }
  // The comparison failed, so an earlier increment must have been applied even though it returned
  // an error. Continue from the stored version.
  const auto& range = response.responses(0).response_range();
  counter.known_value = range.kvs_size() == 0 ? 0 : range.kvs(0).version();
}

size_t WriteLoad::AcknowledgedCount() const {
  absl::MutexLock lock(&mutex_);
  return acknowledged_writes_.size();
}

bool WriteLoad::AwaitMoreWrites(size_t count, absl::Duration timeout) const {
  const size_t target = AcknowledgedCount() + count;
  return testing::Await(timeout, [&] { return AcknowledgedCount() >= target; });
}

absl::Duration WriteLoad::LongestPause(absl::Time since, absl::Time until) const {
  absl::MutexLock lock(&mutex_);
  if (acknowledged_writes_.empty() || acknowledged_writes_.back().ack_time <= since)
    return absl::InfiniteDuration();
  until = std::min(until, acknowledged_writes_.back().ack_time);
  std::vector<absl::Time> last_ack_times(counters_.size(), since);
  absl::Duration longest_pause;
  for (const AckedWrite& write : acknowledged_writes_) {
    if (write.ack_time <= since || write.ack_time > until) continue;
    absl::Time& previous_ack_time = last_ack_times[static_cast<size_t>(write.writer)];
    longest_pause = std::max(longest_pause, write.ack_time - previous_ack_time);
    previous_ack_time = write.ack_time;
  }
  return std::max(longest_pause,
                  until - *std::min_element(last_ack_times.begin(), last_ack_times.end()));
}

std::vector<std::string> WriteLoad::Verify(const Endpoint& endpoint) const {
  Client client(endpoint);
  std::vector<std::string> violations;
  etcdserverpb::RangeResponse written_keys;
  etcdserverpb::RangeResponse counters;
  grpc::Status status =
      client.List("written/", Read::kLinearizable, kReadBackTimeout, &written_keys);
  if (status.ok())
    status = client.List("counter/", Read::kLinearizable, kReadBackTimeout, &counters);
  if (!status.ok()) return {absl::StrCat("cannot read the keys back: ", status.error_message())};

  std::map<std::string, const mvccpb::KeyValue*> kv_by_key;
  for (const auto& kv : written_keys.kvs()) {
    kv_by_key[kv.key()] = &kv;
    if (kv.version() != 1) violations.push_back(absl::StrCat(kv.key(), " was written twice"));
  }
  for (const auto& kv : counters.kvs()) {
    kv_by_key[kv.key()] = &kv;
    if (kv.value() != absl::StrCat(kv.version())) {
      violations.push_back(
          absl::StrCat(kv.key(), " has the value ", kv.value(), " at version ", kv.version()));
    }
  }
  {
    absl::MutexLock lock(&mutex_);
    for (const AckedWrite& write : acknowledged_writes_) {
      const auto kv = kv_by_key.find(write.key);
      if (kv == kv_by_key.end()) {
        violations.push_back(
            absl::StrCat(write.key, " is missing although its write was acknowledged"));
      } else if (kv->second->value() != "value of " + write.key) {
        violations.push_back(
            absl::StrCat(write.key, " has the wrong value: ", kv->second->value()));
      }
    }
  }
  for (size_t writer = 0; writer < counters_.size(); ++writer) {
    const std::string key = CounterKey(static_cast<int>(writer));
    const auto kv = kv_by_key.find(key);
    const int64_t version = kv == kv_by_key.end() ? 0 : kv->second->version();
    if (version < counters_[writer].acknowledged_value) {
      violations.push_back(absl::StrCat(key, " lost increments: its version is ", version,
                                        ", expected at least ",
                                        counters_[writer].acknowledged_value));
    }
  }
  if (violations.size() > kMaxReportedViolations) violations.resize(kMaxReportedViolations);
  return violations;
}

}  // namespace synod::e2e
