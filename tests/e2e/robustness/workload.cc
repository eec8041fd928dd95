#include "tests/e2e/robustness/workload.h"

#include <algorithm>
#include <map>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/check.h"
#include "common/base/clock.h"
#include "gtest/gtest.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

using Outcome = KeyOperation::Outcome;

constexpr int kKvClientCount = 5;
constexpr size_t kWatcherCount = 2;
constexpr int kLeaseHolderCount = 3;
// All clients operate on the same two keys. They switch to a new pair of keys after this many
// operations, because the linearizability checker can handle only a limited number of operations
// per key.
constexpr int64_t kOperationsPerKeyPair = 200;
constexpr int kMaxAttempts = 8;
constexpr int64_t kShortLeaseTtlSeconds = 2;
constexpr absl::Duration kCallTimeout = absl::Milliseconds(800);
constexpr absl::Duration kFinishTimeout = absl::Seconds(60);

MonotonicTime Now() {
  return SystemClock().Monotonic();
}

void SleepUpTo(int milliseconds, Random& random) {
  absl::SleepFor(absl::Milliseconds(milliseconds) * random.NextDouble());
}

KeyState StateOf(const mvccpb::KeyValue& key_value) {
  return {key_value.value(), key_value.version()};
}

KeyState StateOf(const etcdserverpb::RangeResponse& response) {
  return response.kvs().empty() ? KeyState() : StateOf(response.kvs(0));
}

void AppendEvents(const etcdserverpb::WatchResponse& response, std::vector<WatchEvent>& events) {
  for (const mvccpb::Event& event : response.events()) {
    events.push_back({event.kv().mod_revision(), event.kv().key(), StateOf(event.kv()), Now()});
  }
}

// Sends the put and, on success, records the result in `operation`. If `expected_version` is not
// negative, the put is conditional on the key's version.
grpc::Status SendPut(Client& client, int64_t expected_version, const CallOptions& options,
                     KeyOperation& operation) {
  etcdserverpb::PutRequest put;
  put.set_key(operation.key);
  put.set_value(operation.value);
  put.set_prev_kv(true);
  if (expected_version < 0) {
    etcdserverpb::PutResponse response;
    grpc::Status status = client.Call(&etcdserverpb::KV::Stub::Put, put, options, &response);
    if (!status.ok()) return status;
    operation.outcome = Outcome::kWritten;
    operation.state_before = StateOf(response.prev_kv());
    operation.revision = response.header().revision();
    return status;
  }
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_key(operation.key);
  compare.set_target(etcdserverpb::Compare::VERSION);
  compare.set_version(expected_version);
  *txn.add_success()->mutable_request_put() = put;
  txn.add_failure()->mutable_request_range()->set_key(operation.key);
  etcdserverpb::TxnResponse response;
  grpc::Status status = client.Call(&etcdserverpb::KV::Stub::Txn, txn, options, &response);
  if (!status.ok()) return status;
  const etcdserverpb::ResponseOp& result = response.responses(0);
  operation.outcome = response.succeeded() ? Outcome::kWritten : Outcome::kRead;
  operation.state_before = response.succeeded() ? StateOf(result.response_put().prev_kv())
                                                : StateOf(result.response_range());
  operation.revision = response.header().revision();
  return status;
}

}  // namespace

std::string FindAnonymousAccessViolation(Client& anonymous) {
  etcdserverpb::RangeResponse range_response;
  if (anonymous.Get(kKeyPrefix, Read::kSerializable, kCallTimeout, &range_response).ok()) {
    return "an anonymous serializable read succeeded";
  }
  if (anonymous.Put(absl::StrCat(kKeyPrefix, "anonymous"), "x", kCallTimeout).ok()) {
    return "an anonymous put succeeded";
  }
  if (anonymous.MemberRemove(/*id=*/1, kCallTimeout).error_code() == grpc::StatusCode::NOT_FOUND) {
    return "an anonymous membership change passed authorization";
  }
  bool watch_created = false;
  anonymous.Watch(kKeyPrefix, 0, kCallTimeout, [&](const etcdserverpb::WatchResponse& response) {
    watch_created = !response.canceled();
    return false;
  });
  return watch_created ? "an anonymous watch was created" : "";
}

Endpoint WithoutUser(Endpoint endpoint) {
  endpoint.credentials.user.clear();
  endpoint.credentials.password.clear();
  return endpoint;
}

void ExpectRestored(const Endpoint& endpoint, const std::string& prefix, const History& history,
                    int64_t min_revision) {
  Client client(endpoint);
  etcdserverpb::RangeResponse response;
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return client.List(prefix, Read::kLinearizable, kTimeout, &response).ok();
  }));
  std::map<std::string, std::string> restored_values;
  int64_t revision = 0;
  for (const mvccpb::KeyValue& key_value : response.kvs()) {
    restored_values[key_value.key()] = key_value.value();
    revision = std::max(revision, key_value.mod_revision());
  }
  std::map<std::string, std::string> expected_values;
  for (const WatchEvent& event : history.event_log) {
    if (event.revision > revision || !absl::StartsWith(event.key, prefix)) continue;
    expected_values[event.key] = event.state_after.value;
  }
  EXPECT_GE(revision, min_revision) << "the backup is missing an acknowledged write";
  EXPECT_EQ(restored_values, expected_values);
}

Workload::Workload(const WorkloadOptions& options)
    : options_(options),
      operation_key_prefix_(absl::StrCat(options.key_prefix, options.start_revision, "/key/")),
      lease_key_prefix_(absl::StrCat(options.key_prefix, options.start_revision, "/lease/")),
      history_{.start_revision = options.start_revision,
               .is_sharded = options.is_sharded,
               .watcher_events = std::vector<std::vector<WatchEvent>>(kWatcherCount)} {
  SetEndpoints(options.endpoints);
  Random random(options.seed);
  for (int i = 0; i < kKvClientCount; ++i) {
    client_threads_.emplace_back(&Workload::ReadAndWrite, this, random.Fork());
  }
  for (int i = 0; i < kLeaseHolderCount; ++i) {
    client_threads_.emplace_back(&Workload::HoldLeases, this, random.Fork());
  }
  if (!options.endpoints.front().credentials.user.empty()) {
    client_threads_.emplace_back(&Workload::CallAnonymously, this, random.Fork());
  }
  for (size_t i = 0; i < kWatcherCount; ++i) {
    watcher_threads_.emplace_back(&Workload::Watch, this, i, random.Fork());
  }
}

Workload::~Workload() {
  JoinClients();
  final_revision_ = 0;  // Makes the watchers exit.
  for (std::thread& watcher : watcher_threads_) watcher.join();
}

void Workload::JoinClients() {
  is_stopping_ = true;
  for (std::thread& client : std::exchange(client_threads_, {})) client.join();
}

void Workload::SetEndpoints(const std::vector<Endpoint>& endpoints) {
  auto connections = std::make_shared<std::vector<Connection>>();
  for (const Endpoint& endpoint : endpoints) {
    connections->push_back(
        {std::make_shared<Client>(endpoint), std::make_shared<Client>(WithoutUser(endpoint))});
  }
  std::weak_ptr<const std::vector<Connection>> previous_connections;
  {
    absl::MutexLock lock(&mutex_);
    previous_connections = std::exchange(connections_, std::move(connections));
  }
  SYNOD_CHECK(testing::Await(kFinishTimeout, [&] { return previous_connections.expired(); }));
}

std::shared_ptr<const Workload::Connection> Workload::PickConnection(Random& random) const {
  absl::MutexLock lock(&mutex_);
  const size_t index = random.Chance(0.4) ? 0 : random.Below(connections_->size());
  return {connections_, &(*connections_)[index]};
}

int64_t Workload::last_written_revision() const {
  absl::MutexLock lock(&mutex_);
  int64_t revision = 0;
  for (const KeyOperation& operation : history_.operations) {
    if (operation.outcome == Outcome::kWritten) revision = std::max(revision, operation.revision);
  }
  return revision;
}

void Workload::ReportViolation(std::string violation) {
  absl::MutexLock lock(&mutex_);
  history_.violations.push_back(std::move(violation));
}

void Workload::ReadAndWrite(Random random) {
  int64_t last_version = 0;
  for (; !is_stopping_; SleepUpTo(20, random)) {
    const int64_t number = next_operation_number_++;
    KeyOperation operation = {
        .key = absl::StrCat(operation_key_prefix_, number / kOperationsPerKeyPair, "-",
                            random.Below(2)),
        .send_time = Now()};
    if (random.Chance(0.5)) {
      operation.value = absl::StrCat(options_.start_revision, "-", number);
      Write(operation, random.Chance(0.4) ? last_version : -1, random);
    } else {
      etcdserverpb::RangeResponse range_response;
      if (!PickConnection(random)
               ->root_client->Get(operation.key, Read::kLinearizable, kCallTimeout, &range_response)
               .ok()) {
        continue;
      }
      operation.outcome = Outcome::kRead;
      operation.state_before = StateOf(range_response);
      operation.revision = range_response.header().revision();
    }
    operation.return_time = Now();
    last_version =
        operation.state_before.version + (operation.outcome == Outcome::kWritten ? 1 : 0);
    if (operation.revision > 0) {
      ++success_count_;
      recent_revision_ = operation.revision;
    }
    absl::MutexLock lock(&mutex_);
    history_.operations.push_back(std::move(operation));
  }
}

void Workload::Write(KeyOperation& operation, int64_t expected_version, Random& random) {
  CallOptions call_options = {.timeout = kCallTimeout};
  // Writes without an ID rely on the balancer's sessions.
  const bool has_request_id = options_.use_request_ids && random.Chance(0.5);
  if (has_request_id) {
    // The new owner of a range rejects the IDs with a revision from before the move.
    const int64_t revision =
        options_.is_sharded ? recent_revision_.load() : options_.start_revision;
    call_options.request_id = absl::StrCat(revision, "/", options_.seed, "-", operation.value);
  }
  operation.outcome = Outcome::kNotExecuted;
  for (int attempt = 0; attempt < (has_request_id ? kMaxAttempts : 1); ++attempt) {
    std::string outcome;  // Receives the synod-outcome trailer.
    call_options.outcome = &outcome;
    if (SendPut(*PickConnection(random)->root_client, expected_version, call_options, operation)
            .ok())
      break;
    if (!absl::StartsWith(outcome, "not-executed")) operation.outcome = Outcome::kUnknown;
    SleepUpTo(50, random);
  }
  if (expected_version >= 0 && operation.revision > 0 &&
      (operation.outcome == Outcome::kWritten) !=
          (operation.state_before.version == expected_version)) {
    ReportViolation(
        absl::StrCat("the transaction that puts ", operation.value, " took the wrong branch"));
  }
}

void Workload::Watch(size_t watcher, Random random) {
  std::vector<WatchEvent> events;
  const auto last_seen_revision = [&] {
    return events.empty() ? options_.start_revision : events.back().revision;
  };
  for (; last_seen_revision() < final_revision_; SleepUpTo(50, random)) {
    const absl::Duration watch_duration = absl::Milliseconds(random.Between(200, 1500));
    PickConnection(random)->root_client->Watch(
        options_.key_prefix, last_seen_revision() + 1, watch_duration, [&](const auto& response) {
          AppendEvents(response, events);
          return !response.canceled() && last_seen_revision() < final_revision_;
        });
    absl::MutexLock lock(&mutex_);
    history_.watcher_events[watcher] = events;
  }
}

void Workload::HoldLeases(Random random) {
  for (; !is_stopping_; SleepUpTo(50, random)) {
    const auto id = static_cast<int64_t>(random.Between(1, INT64_MAX));
    LeaseRecord lease = {.key = absl::StrCat(lease_key_prefix_, id),
                         .valid_until = Now() + absl::Seconds(kShortLeaseTtlSeconds)};
    if (!PickConnection(random)
             ->root_client->LeaseGrant(id, kShortLeaseTtlSeconds, kCallTimeout)
             .ok())
      continue;
    etcdserverpb::PutRequest put;
    put.set_key(lease.key);
    put.set_value("held");
    put.set_lease(id);
    PickConnection(random)->root_client->Call(&etcdserverpb::KV::Stub::Put, put, {kCallTimeout});
    for (uint64_t remaining_renewals = random.Below(12); remaining_renewals > 0 && !is_stopping_;
         --remaining_renewals) {
      // Occasionally wait until the lease is about to expire or has just expired.
      SleepUpTo(random.Chance(0.1) ? 2200 : 400, random);
      const MonotonicTime send_time = Now();
      int64_t ttl = 0;
      if (!PickConnection(random)->root_client->LeaseKeepAlive(id, kCallTimeout, &ttl).ok())
        continue;
      if (ttl <= 0) {
        lease.expiry_report_time = Now();
        break;
      }
      lease.valid_until = send_time + absl::Seconds(ttl);
    }
    absl::MutexLock lock(&mutex_);
    history_.leases.push_back(std::move(lease));
  }
}

void Workload::CallAnonymously(Random random) {
  for (; !is_stopping_; SleepUpTo(50, random)) {
    std::string violation = FindAnonymousAccessViolation(*PickConnection(random)->anonymous_client);
    if (!violation.empty()) ReportViolation(std::move(violation));
  }
}

History Workload::Finish() {
  JoinClients();
  Client client(options_.endpoints.front());
  etcdserverpb::RangeResponse leased_keys;
  if (!testing::Await(kFinishTimeout, [&] {
        return client.List(lease_key_prefix_, Read::kLinearizable, kCallTimeout, &leased_keys)
                   .ok() &&
               leased_keys.kvs().empty();
      })) {
    ReportViolation(
        absl::StrCat(leased_keys.kvs_size(), " leases did not expire, or the cluster is down"));
  }
  final_revision_ = PutMarker(options_.start_revision);
  CollectEvents(final_revision_);
  absl::MutexLock lock(&mutex_);
  history_.event_log = std::move(event_log_);
  return history_;
}

void Workload::ReleaseHistory(int64_t revision) {
  CollectEvents(PutMarker(revision));
}

int64_t Workload::PutMarker(int64_t min_revision) {
  Client client(options_.endpoints.front());
  etcdserverpb::PutRequest request;
  request.set_key(options_.key_prefix + "marker");
  etcdserverpb::PutResponse response;
  const bool is_written = testing::Await(kFinishTimeout, [&] {
    return client.Call(&etcdserverpb::KV::Stub::Put, request, {kFinishTimeout}, &response).ok() &&
           response.header().revision() >= min_revision;
  });
  if (!is_written) ReportViolation("the cluster accepts no writes");
  return response.header().revision();
}

void Workload::CollectEvents(int64_t revision) {
  const auto last_revision = [this] {
    return event_log_.empty() ? options_.start_revision : event_log_.back().revision;
  };
  const grpc::Status status =
      Client(options_.endpoints.front())
          .Watch(options_.key_prefix, last_revision() + 1, kFinishTimeout,
                 [&](const auto& response) {
                   AppendEvents(response, event_log_);
                   return !response.canceled() && last_revision() < revision;
                 });
  std::erase_if(event_log_, [&](const WatchEvent& event) { return event.revision > revision; });
  if (last_revision() < revision) {
    ReportViolation(absl::StrCat("the event log could not be read up to revision ", revision, ": ",
                                 CodeAndMessage(status)));
  }

  // Wait for the watchers to catch up. A timeout is ignored here, because FindViolations() reports
  // any watcher that is missing events.
  testing::Await(kFinishTimeout, [&] {
    absl::MutexLock lock(&mutex_);
    return std::ranges::all_of(history_.watcher_events, [&](const std::vector<WatchEvent>& events) {
      return !events.empty() && events.back().revision >= revision;
    });
  });
}

}  // namespace synod::e2e
