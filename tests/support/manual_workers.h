// A WorkerFactory whose workers have no threads of their own. They run on the test's thread when
// the test calls Run().
//
// Not thread-safe.
#ifndef SYNOD_TESTS_SUPPORT_MANUAL_WORKERS_H_
#define SYNOD_TESTS_SUPPORT_MANUAL_WORKERS_H_

#include <algorithm>
#include <memory>
#include <set>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "services/replication/group/runtime/worker.h"

namespace synod::testing {

class ManualWorkers final : public group::WorkerFactory {
 public:
  // If not null, `clock` must outlive this object. Without a clock, time never advances.
  explicit ManualWorkers(const Clock* clock = nullptr) : clock_(clock) {}

  std::unique_ptr<synod::Worker> New(group::WorkerKind kind) override {
    auto worker = std::make_unique<Worker>(kind, *this);
    workers_.push_back(worker.get());
    return worker;
  }

  // Runs the workers until all of them are idle or waiting for a later time.
  void Run() {
    while (std::any_of(workers_.begin(), workers_.end(),
                       [this](Worker* worker) { return worker->RunIfDue(paused_kinds_); })) {
    }
  }

  // Pauses all workers of the given kind until Release() is called.
  void Hold(group::WorkerKind kind) { paused_kinds_.insert(kind); }
  void Release(group::WorkerKind kind) { paused_kinds_.erase(kind); }

 private:
  class Worker final : public synod::Worker {
   public:
    Worker(group::WorkerKind kind, ManualWorkers& owner) : kind_(kind), owner_(owner) {}
    ~Worker() override { std::erase(owner_.workers_, this); }

    void Start(RunOnceFn run_once) override {
      run_once_ = std::move(run_once);
      Wake();
    }
    void Wake() override { due_time_ = MonotonicTime(); }
    void Stop() override { run_once_ = nullptr; }

    // Runs one iteration if the worker is due and has not been paused by Hold(). Returns true if it
    // ran.
    bool RunIfDue(const std::set<group::WorkerKind>& paused_kinds) {
      const MonotonicTime now = owner_.Now();
      if (run_once_ == nullptr || due_time_ > now || paused_kinds.contains(kind_)) return false;
      due_time_ = MonotonicTime::InfiniteFuture();
      const absl::Duration wait = run_once_();
      due_time_ = std::min(due_time_, now + wait);
      return true;
    }

   private:
    const group::WorkerKind kind_;
    ManualWorkers& owner_;
    RunOnceFn run_once_;
    MonotonicTime due_time_ = MonotonicTime::InfiniteFuture();
  };

  MonotonicTime Now() const { return clock_ == nullptr ? MonotonicTime() : clock_->Monotonic(); }

  const Clock* const clock_;
  std::vector<Worker*> workers_;
  std::set<group::WorkerKind> paused_kinds_;
};

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_MANUAL_WORKERS_H_
