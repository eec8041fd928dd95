// Lets other threads safely post event loop tasks that use an object, even though the object may be
// destroyed at any time. The object owns a TaskScope, and each thread uses a copy of the scope's
// Poster. Destroying the scope cancels the tasks that have not run yet. A Poster remains safe to
// use even after the loop has been destroyed.
//
// Thread safety: destroy the scope on the loop's thread, or while the loop is not running. A Poster
// is thread-safe.
#ifndef SYNOD_COMMON_NET_TASK_SCOPE_H_
#define SYNOD_COMMON_NET_TASK_SCOPE_H_

#include <functional>
#include <utility>

#include "common/base/lifetime_guard.h"
#include "common/net/event_loop.h"

namespace synod {

class TaskScope {
 public:
  class Poster {
   public:
    // Runs `task` on the loop, unless the scope has been destroyed by then.
    void Post(std::function<void()> task) const {
      scope_.RunIfAlive([&] {
        // Run the task outside RunIfAlive(). The task may destroy the scope, and doing so inside
        // RunIfAlive() would deadlock.
        loop_->Post([scope = scope_, task = std::move(task)] {
          if (scope.RunIfAlive([] {})) task();
        });
      });
    }

   private:
    friend class TaskScope;
    Poster(EventLoop* loop, LifetimeGuard::Token scope) : loop_(loop), scope_(std::move(scope)) {}

    EventLoop* loop_;
    LifetimeGuard::Token scope_;
  };

  // `loop` must outlive the scope.
  explicit TaskScope(EventLoop* loop) : poster_(loop, lifetime_.token()) {}

  const Poster& poster() const { return poster_; }

 private:
  LifetimeGuard lifetime_;
  const Poster poster_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_TASK_SCOPE_H_
