#include "tests/e2e/recovery/checked_load.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/support/await.h"
#include "tests/support/incompressible.h"
#include "tests/support/process/process.h"

namespace synod::e2e {
namespace {

constexpr absl::Duration kLoadTimeout = absl::Seconds(30);
constexpr absl::Duration kStreamLifetime = absl::Minutes(5);
constexpr absl::Duration kFastPace = absl::Milliseconds(2);
constexpr absl::Duration kSlowPace = absl::Milliseconds(100);
constexpr size_t kLargeValueBytes = 1 << 20;
constexpr int64_t kLeaseTtlSeconds = 10;  // Shorter than a test, so the renewals are needed.

}  // namespace

CheckedLoad::Worker::Worker(const Endpoint& endpoint, Role worker_role, std::string worker_name)
    : role(worker_role), name(std::move(worker_name)), connection(endpoint) {}

CheckedLoad::CheckedLoad(const Endpoint& endpoint, bool do_tokens_expire)
    : endpoint_(endpoint), do_tokens_expire_(do_tokens_expire) {
  etcdserverpb::RangeResponse initial;
  EXPECT_TRUE(Client(endpoint).Get("a key", Read::kLinearizable, kLoadTimeout, &initial).ok());
  for (int i = 0; i < 3; ++i) {
    Start(Role::kWriter, absl::StrCat("load/small", i), [this](Worker& w) { RunWriter(w, 8); });
    Start(Role::kOther, absl::StrCat("keep-alive ", i), [this](Worker& w) { RunKeepAlive(w); });
    const int64_t revision = i == 0 ? 0 : initial.header().revision() + 1;
    Start(Role::kWatcher, absl::StrCat("watcher ", i),
          [this, revision](Worker& w) { RunWatcher(w, revision); });
  }
  Start(Role::kWriter, "load/large", [this](Worker& w) { RunWriter(w, kLargeValueBytes); });
  if (endpoint.credentials.ca_file.empty())
    Start(Role::kWriter, "load/gateway", [this](Worker& w) { RunGatewayWriter(w); });
  Start(Role::kOther, "linearizable", [this](Worker& w) { RunReader(w, Read::kLinearizable); });
  Start(Role::kOther, "serializable", [this](Worker& w) { RunReader(w, Read::kSerializable); });
}

CheckedLoad::~CheckedLoad() {
  Stop();
  {
    absl::MutexLock lock(&mutex_);
    are_streams_canceled_ = true;
    for (Worker& worker : workers_) {
      if (worker.stream_context != nullptr) worker.stream_context->TryCancel();
    }
  }
  for (Worker& worker : workers_) {
    if (worker.role == Role::kWatcher) worker.thread.join();
  }
}

void CheckedLoad::Start(Role role, const std::string& name, std::function<void(Worker&)> run) {
  Worker& worker = workers_.emplace_back(endpoint_, role, name);
  worker.thread = std::thread([&worker, body = std::move(run)] {
    SCOPED_TRACE(worker.name);
    body(worker);
    worker.has_exited = true;
  });
}

// The watchers keep running, so that they can receive the last writes.
void CheckedLoad::Stop() {
  if (stopping_.HasBeenNotified()) return;
  stopping_.Notify();
  for (Worker& worker : workers_) {
    if (worker.role != Role::kWatcher) worker.thread.join();
  }
}

bool CheckedLoad::Pace(absl::Duration interval) const {
  return !stopping_.WaitForNotificationWithTimeout(interval);
}

bool CheckedLoad::AwaitProgress() {
  std::vector<std::pair<const Worker*, int64_t>> goals;
  for (const Worker& worker : workers_) goals.emplace_back(&worker, worker.progress + 2);
  for (const auto& goal : goals) {
    const Worker& worker = *goal.first;
    testing::Await(kLoadTimeout,
                   [&] { return worker.has_exited || worker.progress >= goal.second; });
    if (worker.progress >= goal.second) continue;
    ADD_FAILURE() << worker.name << " is not making progress";
    return false;
  }
  return true;
}

absl::Duration CheckedLoad::TakeLongestWrite() {
  absl::MutexLock lock(&mutex_);
  return std::exchange(longest_write_, absl::ZeroDuration());
}

void CheckedLoad::StopAndVerify() {
  Stop();
  Client client(endpoint_);
  for (const Worker& worker : workers_) {
    SCOPED_TRACE(worker.name);
    etcdserverpb::RangeResponse response;
    ASSERT_EQ(StatusText(client.Get(worker.name, Read::kLinearizable, kLoadTimeout, &response)),
              "OK");
    if (worker.role == Role::kWriter) {
      ASSERT_EQ(response.kvs_size(), 1);
      EXPECT_GE(response.kvs(0).version(), worker.progress.load());
      EXPECT_LE(response.kvs(0).version(), worker.progress + worker.unknown_outcomes);
    } else if (worker.role == Role::kWatcher) {
      const int64_t revision = response.header().revision();
      testing::Await(kLoadTimeout,
                     [&] { return worker.has_exited || worker.progress >= revision; });
      EXPECT_EQ(worker.progress.load(), revision);
      EXPECT_FALSE(worker.has_exited.load());
    }
  }
}

bool CheckedLoad::RenewExpiredToken(Worker& worker, const std::string& error) const {
  if (!do_tokens_expire_) return false;
  if (absl::StrContains(error, "rejected a retry with status code 16")) {
    ++worker.unknown_outcomes;
  } else if (!absl::StrContains(error, "invalid auth token")) {
    return false;
  }
  worker.connection.LogIn();
  return true;
}

std::string CheckedLoad::Call(Worker& worker,
                              const std::function<grpc::Status(grpc::ClientContext*)>& call) const {
  while (true) {
    std::string result = StatusText(call(worker.connection.NewContext().get()));
    if (!RenewExpiredToken(worker, result)) return result;
  }
}

grpc::ClientContext* CheckedLoad::NewStreamContext(Worker& worker) {
  absl::MutexLock lock(&mutex_);
  worker.stream_context = worker.connection.NewContext(kStreamLifetime);
  if (are_streams_canceled_) worker.stream_context->TryCancel();
  return worker.stream_context.get();
}

void CheckedLoad::RunWriter(Worker& worker, size_t value_bytes) {
  etcdserverpb::KV::Stub kv(worker.connection.channel());
  etcdserverpb::PutRequest request;
  request.set_key(worker.name);
  request.set_value(testing::IncompressibleText(value_bytes));
  const bool is_large = value_bytes >= kLargeValueBytes;
  for (; Pace(is_large ? 2 * kSlowPace : kFastPace); ++worker.progress) {
    const absl::Time start = absl::Now();
    etcdserverpb::PutResponse response;
    ASSERT_EQ(Call(worker, [&](auto* context) { return kv.Put(context, request, &response); }),
              "OK");
    absl::MutexLock lock(&mutex_);
    acknowledged_revision_ = std::max(acknowledged_revision_, response.header().revision());
    if (!is_large) longest_write_ = std::max(longest_write_, absl::Now() - start);
  }
}

void CheckedLoad::RunGatewayWriter(Worker& worker) {
  const testing::Command curl{
      .argv = {"curl", "-sS", "--noproxy", "*", "-w", "%{http_code}",
               absl::StrCat("http://", endpoint_.address, "/v3/kv/put"), "-d",
               absl::StrCat("{\"key\": \"", absl::Base64Escape(worker.name), "\"}")}};
  for (; Pace(kSlowPace); ++worker.progress) {
    const testing::ProcessResult result = testing::RunToCompletion(curl, kLoadTimeout);
    ASSERT_THAT(result.output, ::testing::EndsWith("200")) << result.error;
  }
}

void CheckedLoad::RunReader(Worker& worker, Read mode) {
  etcdserverpb::KV::Stub kv(worker.connection.channel());
  etcdserverpb::RangeRequest request;
  request.set_key("load/small0");
  request.set_serializable(mode == Read::kSerializable);
  for (int64_t min_revision = 0; Pace(kFastPace); ++worker.progress) {
    if (mode == Read::kLinearizable) {
      absl::MutexLock lock(&mutex_);
      min_revision = std::max(min_revision, acknowledged_revision_);
    }
    etcdserverpb::RangeResponse response;
    ASSERT_EQ(Call(worker, [&](auto* context) { return kv.Range(context, request, &response); }),
              "OK");
    ASSERT_GE(response.header().revision(), min_revision);
    min_revision = response.header().revision();
  }
}

void CheckedLoad::RunWatcher(Worker& worker, int64_t start_revision) {
  if (do_tokens_expire_) worker.connection.LogIn();
  etcdserverpb::Watch::Stub watch(worker.connection.channel());
  const auto stream = watch.Watch(NewStreamContext(worker));
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key("load/");
  request.mutable_create_request()->set_range_end("load0");
  request.mutable_create_request()->set_start_revision(start_revision);
  request.mutable_create_request()->set_fragment(start_revision == 0);
  etcdserverpb::WatchResponse response;
  ASSERT_TRUE(stream->Write(request) && stream->Read(&response)) << StatusText(stream->Finish());
  ASSERT_FALSE(response.canceled()) << response.cancel_reason();
  ASSERT_TRUE(response.created());
  worker.progress = start_revision == 0 ? response.header().revision() : start_revision - 1;
  while (stream->Read(&response)) {
    // The client must not see the responses that the balancer needs for resuming the stream.
    ASSERT_GT(response.events_size(), 0) << response.ShortDebugString();
    for (const mvccpb::Event& event : response.events()) {
      ASSERT_EQ(event.kv().mod_revision(), worker.progress + 1);
      ++worker.progress;
    }
  }
  const std::string end = StatusText(stream->Finish());
  EXPECT_TRUE(stopping_.HasBeenNotified()) << "the stream ended: " << end;
}

void CheckedLoad::RunKeepAlive(Worker& worker) {
  etcdserverpb::Lease::Stub lease(worker.connection.channel());
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_ttl(kLeaseTtlSeconds);
  etcdserverpb::LeaseGrantResponse granted;
  ASSERT_EQ(Call(worker, [&](auto* context) { return lease.LeaseGrant(context, grant, &granted); }),
            "OK");
  if (do_tokens_expire_) worker.connection.LogIn();
  const auto stream = lease.LeaseKeepAlive(NewStreamContext(worker));
  etcdserverpb::LeaseKeepAliveRequest request;
  request.set_id(granted.id());
  etcdserverpb::LeaseKeepAliveResponse response;
  for (; Pace(kSlowPace); ++worker.progress) {
    if (!stream->Write(request) || !stream->Read(&response)) break;
    ASSERT_EQ(response.id(), granted.id());
    ASSERT_GT(response.ttl(), 0) << "the lease has expired";
  }
  stream->WritesDone();
  ASSERT_FALSE(stream->Read(&response)) << "a renewal received two responses";
  EXPECT_EQ(StatusText(stream->Finish()), "OK");
}

}  // namespace synod::e2e
