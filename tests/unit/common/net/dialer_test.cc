#include "common/net/dialer.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/socket.h>

#include <atomic>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/base/steady_wait.h"
#include "common/thread/work_pool.h"

namespace synod {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

// Uses fakes for name resolution and connect(). Every name except "unknown:1" resolves to two
// addresses, but "once:1" does so only once. Connecting succeeds for every address
// except 10.0.0.9:1.
class DialerTest : public ::testing::Test {
 protected:
  void CreateDialer(const std::string& host_port, WorkPool* pool = nullptr) {
    DialerOptions options{.host_port = host_port, .resolver_pool = pool};
    options.resolver = [count = lookup_count_](const std::string& name) -> NameLookup::Result {
      ++*count;
      if (name == "unknown:1" || (name == "once:1" && *count > 1))
        return absl::UnavailableError("no such name");
      return std::vector<SocketAddress>{Resolve("10.0.0.1:1", /*numeric_only=*/true)->front(),
                                        Resolve("10.0.0.2:1", /*numeric_only=*/true)->front()};
    };
    options.connect = [this](const SocketAddress& address) -> absl::StatusOr<int> {
      last_address_ = address.ToString();
      if (last_address_ == "10.0.0.9:1") return absl::UnavailableError("no route");
      return socket(AF_INET, SOCK_STREAM, 0);
    };
    dialer_.emplace(&loop_, std::move(options), [this](Dialer::Result transport) {
      results_.push_back(transport.ok() ? last_address_
                                        : std::string(transport.status().message()));
      if (results_.size() < sequential_attempts_) return dialer_->Dial();
      if (!dialer_->is_resolving()) loop_.Stop();
    });
    loop_.AddTimer(absl::Seconds(10), [this] { loop_.Stop(); });
  }

  // Runs the event loop until `pool` has finished its current tasks and the loop has handled their
  // results. `pool` must have exactly one thread.
  void RunUntilIdle(WorkPool& pool) {
    const auto stop_loop = [this] { loop_.Post([this] { loop_.Stop(); }); };
    while (!pool.Post(stop_loop)) std::this_thread::yield();
    loop_.Run();
  }

  const SystemClock clock_;
  EventLoop loop_{&clock_};
  // Shared with the resolver's thread, which may outlive the test.
  const std::shared_ptr<std::atomic<int>> lookup_count_ = std::make_shared<std::atomic<int>>(0);
  std::string last_address_;
  std::vector<std::string> results_;  // The address or the error of each attempt.
  size_t sequential_attempts_ = 0;    // The callback dials again until it has this many results.
  std::optional<Dialer> dialer_;
};

TEST_F(DialerTest, DialsNumericAddressWithoutLookup) {
  CreateDialer("10.0.0.3:1");
  dialer_->Dial();
  EXPECT_THAT(results_, ElementsAre("10.0.0.3:1"));
  EXPECT_EQ(lookup_count_->load(), 0);
}

TEST_F(DialerTest, ReportsConnectError) {
  CreateDialer("10.0.0.9:1");
  dialer_->Dial();
  EXPECT_THAT(results_, ElementsAre("no route"));
  EXPECT_FALSE(dialer_->RecordFailure());
}

TEST_F(DialerTest, ReportsLookupError) {
  CreateDialer("unknown:1");
  dialer_->Dial();
  loop_.Run();
  EXPECT_THAT(results_, ElementsAre("no such name"));
  EXPECT_FALSE(dialer_->RecordFailure());
}

TEST_F(DialerTest, ResolvesOnEachDialAndRotatesAddresses) {
  CreateDialer("host:1");
  sequential_attempts_ = 3;
  dialer_->Dial();
  loop_.Run();
  EXPECT_THAT(results_, ElementsAre("10.0.0.1:1", "10.0.0.2:1", "10.0.0.1:1"));
  EXPECT_EQ(lookup_count_->load(), 3);
}

TEST_F(DialerTest, DialsLastKnownAddressesWhileLookupsFail) {
  CreateDialer("once:1");
  sequential_attempts_ = 3;
  dialer_->Dial();
  loop_.Run();
  EXPECT_THAT(results_, ElementsAre("10.0.0.1:1", "10.0.0.2:1", "10.0.0.1:1"));
}

TEST_F(DialerTest, DialNextAddressReusesLookup) {
  CreateDialer("host:1");
  dialer_->Dial();
  loop_.Run();
  dialer_->DialNextAddress();
  EXPECT_THAT(results_, ElementsAre("10.0.0.1:1", "10.0.0.2:1"));
  EXPECT_EQ(lookup_count_->load(), 1);
}

TEST_F(DialerTest, RecordFailureReturnsFalseOnceAllAddressesHaveFailed) {
  CreateDialer("host:1");
  dialer_->Dial();
  loop_.Run();
  EXPECT_TRUE(dialer_->RecordFailure());
  EXPECT_FALSE(dialer_->RecordFailure());
  EXPECT_TRUE(dialer_->RecordFailure());
  dialer_->RecordSuccess();
  EXPECT_TRUE(dialer_->RecordFailure());
}

TEST_F(DialerTest, ConcurrentAttemptsShareOneLookup) {
  CreateDialer("host:1");
  dialer_->Dial();
  dialer_->Cancel();
  dialer_->Dial();
  dialer_->Dial();
  EXPECT_EQ(dialer_->pending_attempts(), 2);
  loop_.Run();
  EXPECT_THAT(results_, ElementsAre("10.0.0.1:1", "10.0.0.2:1"));
  EXPECT_EQ(lookup_count_->load(), 1);
}

TEST_F(DialerTest, CanceledAttemptDoesNotConnect) {
  WorkPool pool("resolver", /*max_threads=*/1, /*max_tasks=*/1);
  CreateDialer("host:1", &pool);
  dialer_->Dial();
  dialer_->Cancel();
  EXPECT_TRUE(dialer_->is_resolving());
  RunUntilIdle(pool);
  EXPECT_FALSE(dialer_->is_resolving());
  EXPECT_THAT(results_, IsEmpty());
}

TEST_F(DialerTest, CanBeDestroyedDuringLookup) {
  WorkPool pool("resolver", /*max_threads=*/1, /*max_tasks=*/1);
  CreateDialer("host:1", &pool);
  dialer_->Dial();
  dialer_.reset();
  RunUntilIdle(pool);
  EXPECT_THAT(results_, IsEmpty());
}

TEST_F(DialerTest, FailsImmediatelyWhenResolverPoolIsFull) {
  Event unblock;
  WorkPool pool("resolver", /*max_threads=*/1, /*max_tasks=*/1);
  pool.Post([&unblock] { unblock.WaitWithTimeout(absl::InfiniteDuration()); });
  CreateDialer("host:1", &pool);
  dialer_->Dial();
  EXPECT_THAT(results_, ElementsAre("too many pending DNS lookups"));
  EXPECT_EQ(dialer_->pending_attempts(), 0);
  unblock.Notify();
}

TEST(BackoffTest, DoublesFromMinToMax) {
  Backoff backoff(absl::Milliseconds(20), absl::Milliseconds(100));
  for (const int millis : {0, 20, 40, 80, 100, 100}) {
    EXPECT_EQ(backoff.delay(), absl::Milliseconds(millis));
    backoff.Increase();
  }
  backoff.Reset();
  EXPECT_EQ(backoff.delay(), absl::ZeroDuration());
}

}  // namespace
}  // namespace synod
