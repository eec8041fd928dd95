#include "services/node/threads.h"

#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/synchronization/notification.h"
#include "common/base/clock.h"
#include "services/replication/group/runtime/mailbox.h"

namespace synod::node {
namespace {

constexpr absl::Duration kWorkerTestTimeout = absl::Seconds(20);

// The test parameter selects whether a worker runs on an event loop (true) or on a dedicated thread
// (false).
class ThreadsTest : public ::testing::TestWithParam<bool> {
 protected:
  ThreadsTest() : loop_thread_([this] { loop_.Run(); }) {}
  ~ThreadsTest() override {
    loop_.Stop();
    loop_thread_.join();
  }

  std::unique_ptr<Worker> NewWorker() {
    return (GetParam() ? ThreadWorkerFactory(&loop_) : ThreadWorkerFactory())
        .New(group::WorkerKind::kDriver);
  }

 private:
  const SystemClock clock_;
  EventLoop loop_{&clock_};
  std::thread loop_thread_;
};
std::string TestParamName(const ::testing::TestParamInfo<bool>& param_info) {
  return param_info.param ? "EventLoop" : "DedicatedThread";
}
INSTANTIATE_TEST_SUITE_P(, ThreadsTest, ::testing::Bool(), TestParamName);

// A lost wakeup would leave the last items in the mailbox.
TEST_P(ThreadsTest, DeliversAllPostedItems) {
  constexpr int kPosterCount = 3;
  constexpr int kItemsPerPoster = 20'000;
  const auto worker = NewWorker();
  group::Mailbox<int> mailbox(worker.get());
  std::atomic<int> items_taken{0};
  absl::Notification all_taken;
  worker->Start([&] {
    items_taken += static_cast<int>(mailbox.Take().size());
    // The worker may run again with an empty mailbox, so avoid notifying twice.
    if (items_taken == kPosterCount * kItemsPerPoster && !all_taken.HasBeenNotified())
      all_taken.Notify();
    return absl::InfiniteDuration();
  });
  std::vector<std::thread> posters;
  for (int i = 0; i < kPosterCount; ++i) {
    posters.emplace_back([&mailbox] {
      for (int item = 0; item < kItemsPerPoster; ++item) mailbox.Post(item);
    });
  }
  for (std::thread& poster : posters) poster.join();
  EXPECT_TRUE(all_taken.WaitForNotificationWithTimeout(kWorkerTestTimeout))
      << "taken: " << items_taken;
  worker->Stop();
}

// An item whose move constructor records the mailbox's backlog, which is the total cost of the
// unprocessed items.
struct BacklogProbe {
  BacklogProbe(const group::Mailbox<BacklogProbe>* target, size_t* observed_backlog)
      : mailbox(target), backlog(observed_backlog) {}
  BacklogProbe(BacklogProbe&& other) : BacklogProbe(other.mailbox, other.backlog) {
    *backlog = mailbox->backlog();
  }
  const group::Mailbox<BacklogProbe>* mailbox;
  size_t* backlog;
};

// An item's cost must be added to the backlog before the worker can see the item. Otherwise, the
// worker could subtract the cost first, and the backlog would underflow.
TEST_P(ThreadsTest, AddsCostToBacklogBeforeItemIsVisible) {
  const auto worker = NewWorker();
  group::Mailbox<BacklogProbe> mailbox(worker.get());
  size_t backlog = 0;
  mailbox.Post(BacklogProbe(&mailbox, &backlog), 7);
  EXPECT_EQ(backlog, 7u);
}

TEST_P(ThreadsTest, RunsAgainAfterRequestedDelay) {
  const auto worker = NewWorker();
  int run_count = 0;
  absl::Notification third_run;
  worker->Start([&] {
    if (++run_count == 3) third_run.Notify();
    return run_count < 3 ? absl::Milliseconds(run_count) : absl::InfiniteDuration();
  });
  EXPECT_TRUE(third_run.WaitForNotificationWithTimeout(kWorkerTestTimeout));
  worker->Stop();
  EXPECT_EQ(run_count, 3);
}

TEST_P(ThreadsTest, StopsWorkerThatKeepsWakingItself) {
  const auto worker = NewWorker();
  absl::Notification third_run;
  int run_count = 0;
  worker->Start([&] {
    worker->Wake();
    if (++run_count == 3) third_run.Notify();
    return absl::InfiniteDuration();
  });
  EXPECT_TRUE(third_run.WaitForNotificationWithTimeout(kWorkerTestTimeout));
  worker->Stop();
}

TEST_P(ThreadsTest, StopInterruptsSleepWithoutRunningAgain) {
  const auto worker = NewWorker();
  std::atomic<int> run_count{0};
  absl::Notification first_run;
  worker->Start([&] {
    if (++run_count == 1) first_run.Notify();
    return absl::InfiniteDuration();
  });
  first_run.WaitForNotification();
  worker->Stop();
  worker->Wake();
  EXPECT_EQ(run_count, 1);
}

}  // namespace
}  // namespace synod::node
