#include "services/node/threads.h"

#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/synchronization/notification.h"
#include "common/base/clock.h"
#include "services/group/mailbox.h"

namespace synod::node {
namespace {

constexpr absl::Duration kWorkerTestTimeout = absl::Seconds(20);

// The parameter selects workers on an event loop (true) or on a dedicated thread (false).
class ThreadsTest : public ::testing::TestWithParam<bool> {
 protected:
  ThreadsTest() : runner_([this] { loop_.Run(); }) {}
  ~ThreadsTest() override {
    loop_.Stop();
    runner_.join();
  }

  std::unique_ptr<group::Worker> NewWorker() {
    return (GetParam() ? Threads(&loop_) : Threads()).New(group::Task::kDrive);
  }

 private:
  const SystemClock clock_;
  EventLoop loop_{&clock_};
  std::thread runner_;
};
std::string WorkerKindName(const ::testing::TestParamInfo<bool>& param_info) {
  return param_info.param ? "EventLoop" : "DedicatedThread";
}
INSTANTIATE_TEST_SUITE_P(, ThreadsTest, ::testing::Bool(), WorkerKindName);

// A lost wakeup would leave the last items in the mailbox.
TEST_P(ThreadsTest, DeliversAllPostedItems) {
  constexpr int kPosters = 3;
  constexpr int kItems = 20'000;
  const auto worker = NewWorker();
  group::Mailbox<int> box(worker.get());
  std::atomic<int> taken{0};
  absl::Notification all;
  worker->Start([&] {
    taken += static_cast<int>(box.Take().size());
    // The worker may run again with an empty mailbox, so avoid notifying twice.
    if (taken == kPosters * kItems && !all.HasBeenNotified()) all.Notify();
    return absl::InfiniteDuration();
  });
  std::vector<std::thread> posters;
  for (int i = 0; i < kPosters; ++i) {
    posters.emplace_back([&box] {
      for (int item = 0; item < kItems; ++item) box.Post(item);
    });
  }
  for (std::thread& poster : posters) poster.join();
  EXPECT_TRUE(all.WaitForNotificationWithTimeout(kWorkerTestTimeout)) << "taken: " << taken;
  worker->Stop();
}

// Records the mailbox's backlog at the moment the probe is moved into the mailbox.
struct BacklogProbe {
  BacklogProbe(const group::Mailbox<BacklogProbe>* to, size_t* seen) : box(to), backlog(seen) {}
  BacklogProbe(BacklogProbe&& other) : BacklogProbe(other.box, other.backlog) {
    *backlog = box->backlog();
  }
  const group::Mailbox<BacklogProbe>* box;
  size_t* backlog;
};

// Otherwise, the worker could process the item immediately and underflow the backlog.
TEST_P(ThreadsTest, BacklogCountsItemBeforeItIsVisible) {
  const auto worker = NewWorker();
  group::Mailbox<BacklogProbe> box(worker.get());
  size_t backlog = 0;
  box.Post(BacklogProbe(&box, &backlog), 7);
  EXPECT_EQ(backlog, 7u);
}

TEST_P(ThreadsTest, RunsAgainAfterReturnedDelay) {
  const auto worker = NewWorker();
  int runs = 0;
  absl::Notification third;
  worker->Start([&] {
    if (++runs == 3) third.Notify();
    return runs < 3 ? absl::Milliseconds(runs) : absl::InfiniteDuration();
  });
  EXPECT_TRUE(third.WaitForNotificationWithTimeout(kWorkerTestTimeout));
  worker->Stop();
  EXPECT_EQ(runs, 3);
}

TEST_P(ThreadsTest, StopsSelfWakingWorker) {
  const auto worker = NewWorker();
  absl::Notification third;
  int runs = 0;
  worker->Start([&] {
    worker->Wake();
    if (++runs == 3) third.Notify();
    return absl::InfiniteDuration();
  });
  EXPECT_TRUE(third.WaitForNotificationWithTimeout(kWorkerTestTimeout));
  worker->Stop();
}

TEST_P(ThreadsTest, StopInterruptsSleepWithoutRunningAgain) {
  const auto worker = NewWorker();
  std::atomic<int> runs{0};
  absl::Notification first;
  worker->Start([&] {
    if (++runs == 1) first.Notify();
    return absl::InfiniteDuration();
  });
  first.WaitForNotification();
  worker->Stop();
  worker->Wake();
  EXPECT_EQ(runs, 1);
}

}  // namespace
}  // namespace synod::node
