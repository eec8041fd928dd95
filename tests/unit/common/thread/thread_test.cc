// Tests the threads of workers and pools.
#include "common/thread/thread.h"

#include <pthread.h>

#include <atomic>
#include <string>
#include <thread>
#include <vector>

#include "absl/synchronization/barrier.h"
#include "absl/synchronization/notification.h"
#include "common/thread/thread_worker.h"
#include "common/thread/work_pool.h"
#include "gtest/gtest.h"

namespace synod {
namespace {

std::string CurrentThreadName() {
  char name[kMaxThreadNameBytes + 1] = {};
  pthread_getname_np(pthread_self(), name, sizeof name);
  return name;
}

TEST(ParallelForTest, RunsEachTaskOnceAndConcurrently) {
  constexpr size_t kThreads = 3;
  absl::Barrier all_running(kThreads);
  std::vector<int> runs(100);
  ParallelFor("tested", runs.size(), kThreads, [&](size_t index) {
    if (index < kThreads) all_running.Block();
    ++runs[index];
  });
  EXPECT_EQ(runs, std::vector<int>(100, 1));
}

TEST(ThreadWorkerTest, LosesNoWakeup) {
  std::atomic<int> requested = 0;
  std::atomic<int> handled = 0;
  ThreadWorker worker("tested");
  worker.Start([&] {
    EXPECT_EQ(CurrentThreadName(), "tested");
    handled = requested.load();
    return absl::InfiniteDuration();
  });
  while (requested < 2000) {
    ++requested;
    worker.Wake();
    while (handled != requested) std::this_thread::yield();
  }
}

TEST(WorkPoolTest, StartsThreadsForConcurrentTasks) {
  constexpr int kThreads = 4;
  absl::Barrier all_running(kThreads);
  WorkPool pool("tested", kThreads, kThreads);
  for (int i = 0; i < kThreads; ++i) EXPECT_TRUE(pool.Post([&] { all_running.Block(); }));
}

TEST(WorkPoolTest, TaskDoesNotWaitBehindAnotherWhileAThreadIsAvailable) {
  for (int round = 0; round < 2000; ++round) {
    absl::Notification first_has_run;
    absl::Notification last_has_run;
    std::atomic<bool> ran_concurrently = false;
    {
      WorkPool pool("tested", /*max_threads=*/2, /*max_tasks=*/3);
      pool.Post([&] { first_has_run.Notify(); });
      first_has_run.WaitForNotification();
      for (int i = 0; i < round % 8; ++i) std::this_thread::yield();
      pool.Post([&] {
        ran_concurrently = last_has_run.WaitForNotificationWithTimeout(absl::Seconds(30));
      });
      pool.Post([&] { last_has_run.Notify(); });
    }
    ASSERT_TRUE(ran_concurrently) << "round " << round;
  }
}

TEST(WorkPoolTest, RejectsExcessTasksAndRunsTheOthersInOrderBeforeItEnds) {
  absl::Notification may_start;
  std::vector<int> order;
  {
    WorkPool pool("tested", /*max_threads=*/1, /*max_tasks=*/3);
    EXPECT_TRUE(pool.Post([&] { may_start.WaitForNotification(); }));
    for (const int i : {1, 2, 3}) EXPECT_EQ(pool.Post([&order, i] { order.push_back(i); }), i < 3);
    may_start.Notify();
  }
  EXPECT_EQ(order, std::vector<int>({1, 2}));
}

}  // namespace
}  // namespace synod
