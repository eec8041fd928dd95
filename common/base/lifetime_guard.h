// Prevents callbacks on other threads from using an object that has been destroyed. The object
// holds the guard, and each callback holds a Token.
//
// Thread safety: thread-safe.
#ifndef SYNOD_COMMON_BASE_LIFETIME_GUARD_H_
#define SYNOD_COMMON_BASE_LIFETIME_GUARD_H_

#include <memory>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"

namespace synod {

class LifetimeGuard {
  struct State {
    absl::Mutex mutex;
    bool alive ABSL_GUARDED_BY(mutex) = true;
  };

 public:
  // A token is copyable and may outlive the guard.
  class Token {
   public:
    // Runs `function` unless End() has been called, and returns whether it ran. End() blocks while
    // `function` runs, so `function` must not use this guard or any of its tokens.
    bool RunIfAlive(absl::FunctionRef<void()> function) const {
      absl::MutexLock lock(&state_->mutex);
      if (state_->alive) function();
      return state_->alive;
    }

   private:
    friend class LifetimeGuard;
    Token() = default;

    std::shared_ptr<State> state_ = std::make_shared<State>();
  };

  LifetimeGuard() = default;
  LifetimeGuard(const LifetimeGuard&) = delete;
  LifetimeGuard& operator=(const LifetimeGuard&) = delete;
  ~LifetimeGuard() { End(); }

  // Invalidates all tokens. Waits for any RunIfAlive() call in progress to finish.
  void End() {
    absl::MutexLock lock(&token_.state_->mutex);
    token_.state_->alive = false;
  }

  const Token& token() const { return token_; }

 private:
  const Token token_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_LIFETIME_GUARD_H_
