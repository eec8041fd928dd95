// Lets other threads post tasks to an event loop on behalf of an object that may be destroyed
// before they finish. Tasks that have not run when the scope is destroyed never run, and the
// posting thread may outlive the loop.
//
// Thread-safety: destroy the scope on the loop's thread, or while the loop is not running. A Poster
// is thread-safe.
#ifndef SYNOD_COMMON_NET_TASK_SCOPE_H_
#define SYNOD_COMMON_NET_TASK_SCOPE_H_

#include <functional>
#include <memory>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/net/event_loop.h"

namespace synod {

class TaskScope {
  struct State {
    explicit State(EventLoop* event_loop) : loop(event_loop) {}
    bool alive() {
      absl::MutexLock lock(&mutex);
      return loop != nullptr;
    }

    absl::Mutex mutex;
    EventLoop* loop ABSL_GUARDED_BY(mutex);  // null once the scope is destroyed
  };

 public:
  class Poster {
   public:
    // Runs `task` on the loop, unless the scope has been destroyed by then.
    void Post(std::function<void()> task) const {
      absl::MutexLock lock(&state_->mutex);
      if (state_->loop == nullptr) return;
      state_->loop->Post([state = state_, task = std::move(task)] {
        if (state->alive()) task();
      });
    }

   private:
    friend class TaskScope;
    explicit Poster(std::shared_ptr<State> state) : state_(std::move(state)) {}

    std::shared_ptr<State> state_;
  };

  // `loop` must outlive the scope.
  explicit TaskScope(EventLoop* loop) : poster_(std::make_shared<State>(loop)) {}
  TaskScope(const TaskScope&) = delete;
  TaskScope& operator=(const TaskScope&) = delete;
  ~TaskScope() {
    absl::MutexLock lock(&poster_.state_->mutex);
    poster_.state_->loop = nullptr;
  }

  const Poster& poster() const { return poster_; }

 private:
  const Poster poster_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_TASK_SCOPE_H_
